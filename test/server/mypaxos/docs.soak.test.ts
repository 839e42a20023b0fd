import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { text as readAll } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

import { expect, test } from "vitest";

import { readText, ROOT } from "../../harness/documents.js";
import { freePorts, scratch } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";

const page = readText("docs/use/paxos-groups.md");
const FOLDER = "examples/paxos-groups";

/** Returns the first code block in this language. */
function block(language: string, from = 0): string {
  const match = new RegExp(`^\`\`\`${language}\\n([\\s\\S]*?)^\`\`\`$`, "m").exec(page.slice(from));
  return match?.[1] ?? "";
}

test("the example prints what the page shows", async () => {
  // Importing the package by name would load the last build, so the example gets the current sources, and free ports.
  const folder = scratch();
  const ports = await freePorts(3);
  const adapt = (text: string): string =>
    text
      .replace(/3333[345]/g, (port) => String(ports[Number(port) - 33_333]))
      .replace('"kvraft/server"', JSON.stringify(pathToFileURL(join(dirname(PROGRAM), "../../server/index.js")).href));
  for (const name of readdirSync(`${ROOT}${FOLDER}`))
    writeFileSync(join(folder, name), adapt(readText(`${FOLDER}/${name}`)));
  const child = spawn(process.execPath, [join(folder, "example.mjs")], { stdio: ["ignore", "pipe", "pipe"] });
  const warnings = readAll(child.stderr);
  let printed = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (printed += text));
  const [code] = (await once(child, "exit")) as [number | null];
  expect(await warnings).toBe("");
  expect(printed).toBe(block("text"));
  expect(code).toBe(0);
});
