// Helpers for the judges that run a page's commands as printed.
import { writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";

import { PROGRAM } from "../../harness/process/processes.js";
import { scratchDirectory } from "./children.js";

/** Returns the code blocks of one language under a heading. */
export function blocksOf(page: string, heading: string, language: string): [string, ...string[]] {
  const section = page.split(/^##+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? "";
  const [first, ...rest] = [...section.matchAll(new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\`$`, "gm"))].map(
    ([, code]) => code as string,
  );
  if (first === undefined) throw new Error(`the page has no ${language} block under "${heading}"`);
  return [first, ...rest];
}

/** Returns a PATH whose npx runs the working tree's build, and never asks the registry. */
export function pathWithNpx(): string {
  const bin = scratchDirectory();
  writeFileSync(join(bin, "npx"), `#!/bin/sh\nshift\nexec "${process.execPath}" "${PROGRAM}" "$@"\n`, { mode: 0o755 });
  return [bin, process.env["PATH"]].join(delimiter);
}
