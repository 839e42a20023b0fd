// The compiler accepts a setting that nothing reads, and the manual would then describe a flag without an effect.
import { readdirSync } from "node:fs";

import { expect, test } from "vitest";

import { nodeSettings } from "../../../server/config/settings.js";
import { readText, ROOT } from "../../harness/documents.js";

/** These files declare settings, and may name one without using it. */
const DECLARATIONS = ["server/config/settings.ts", "server/embedded/open-store.ts"];

test("some code reads each setting of a node", () => {
  const source = ["server", "tools/cli"]
    .flatMap((folder) => readdirSync(`${ROOT}${folder}`, { recursive: true }).map((file) => `${folder}/${file}`))
    .filter((file) => file.endsWith(".ts") && !DECLARATIONS.includes(file.replaceAll("\\", "/")))
    .map(readText)
    .join("\n");
  const words = new Set(source.match(/\w+/g));
  const unread = Object.keys(nodeSettings).filter((name) => !words.has(name));
  expect(unread, 'see "A new setting" in docs/develop/extending.md').toEqual([]);
});
