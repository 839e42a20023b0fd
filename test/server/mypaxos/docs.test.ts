import { execFile, execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text as readAll } from "node:stream/consumers";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import * as server from "../../../server/index.js";
import { paxosSettings, resolvePaxosConfig } from "../../../server/mypaxos/config.js";
import { bare, documented, readText, ROOT, tableOf, withTable } from "../../harness/documents.js";
import { needs } from "../../harness/platform.js";
import { freePorts, scratch } from "../../harness/process/nodes.js";
import { BUILT_SERVER } from "../../harness/process/processes.js";

const page = readText("docs/use/paxos-groups.md");
const FOLDER = "examples/paxos-groups";

test("the settings match the code and its comments; -u regenerates them", async () => {
  const rows = documented(paxosSettings, "server/mypaxos/config.ts").map(({ path, standard, meaning }) => [
    `\`${path}\``,
    standard,
    meaning,
  ]);
  await expect(withTable(page, "setting", rows)).toMatchFileSnapshot(`${ROOT}docs/use/paxos-groups.md`);
});

test("the error codes are those of the classes", () => {
  const codes = tableOf(page, "code").map(([code]) => bare(code as string));
  const made = [
    new server.UnknownGroupError(1, new Error("x")),
    new server.GroupStoppedError(1, new Error("x")),
    new server.NoAddressError(),
    new server.ClientClosedError("x", false),
    new server.CallbackError("x"),
  ];
  expect(codes.slice(0, made.length)).toEqual(made.map(({ code }) => code));
});

test("three configurations that differ in myid alone", () => {
  const texts = [1, 2, 3].map((id) => readText(`${FOLDER}/conf${id}.json`));
  const [first] = texts as [string, string, string];
  for (const [i, text] of texts.entries()) expect(text).toBe(first.replace(`"myid": 1`, `"myid": ${i + 1}`));
  for (const id of [1, 2, 3]) expect(resolvePaxosConfig(`${ROOT}${FOLDER}/conf${id}.json`).myid).toBe(id);
});

/** Returns the first code block in this language. */
function block(language: string, from = 0): string {
  const match = new RegExp(`^\`\`\`${language}\\n([\\s\\S]*?)^\`\`\`$`, "m").exec(page.slice(from));
  return match?.[1] ?? "";
}

test("the example prints what the page shows", { tags: "slow" }, async () => {
  // Importing the package by name would load the last build, so the example gets the current sources, and free ports.
  const folder = scratch();
  const ports = await freePorts(3);
  const adapt = (text: string): string =>
    text
      .replace(/3333[345]/g, (port) => String(ports[Number(port) - 33_333]))
      .replace('"kvraft/server"', JSON.stringify(BUILT_SERVER));
  for (const name of readdirSync(`${ROOT}${FOLDER}`)) {
    writeFileSync(join(folder, name), adapt(readText(`${FOLDER}/${name}`)));
  }
  const child = spawn(process.execPath, [join(folder, "example.mjs")], { stdio: ["ignore", "pipe", "pipe"] });
  const warnings = readAll(child.stderr);
  let printed = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (printed += text));
  const [code] = (await once(child, "exit")) as [number | null];
  expect(await warnings).toBe("");
  expect(printed).toBe(block("text"));
  expect(code).toBe(0);
});

test("the snippets of a node and a client run after the page's command", { tags: "slow" }, async () => {
  needs("shell");
  const cwd = scratch();
  const [port] = await freePorts(1);
  const nodes = [{ id: 1, host: "127.0.0.1", port }];
  writeFileSync(join(cwd, "conf1.json"), JSON.stringify({ nodes, myid: 1 }));
  execSync(block("sh"), { cwd });
  const program = [
    `import { PaxosClient, PaxosNode } from ${JSON.stringify(BUILT_SERVER)};`,
    `const nodes = ${JSON.stringify(nodes)};`,
    "const [bytes, first, second] = [1, 2, 3].map((byte) => Uint8Array.of(byte));",
    block("js"),
    block("js", page.indexOf("## The client")),
    "console.log(answer, ...answers);",
    "await node.close();",
  ];
  writeFileSync(join(cwd, "app.mjs"), program.join("\n"));
  const { stdout } = await promisify(execFile)(process.execPath, ["app.mjs"], { cwd });
  expect(stdout).toBe("answer answer answer\n");
});
