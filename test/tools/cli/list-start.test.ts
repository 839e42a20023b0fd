// @module-tag slow

import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";

async function storeWith(keys: string[]) {
  const nodes = await TestNodes.start(1);
  for (const key of keys) await nodes.node(1).clerk.put(key, "1");
  const environment = { KVRAFT_NODES: nodes.addresses.map(({ host, port }) => `${host}:${port}`).join(",") };
  return (...args: string[]) => kvraft(["list", "--keys-only", ...args], environment);
}

test.for(["C:\\temp", "two\nlines", "bell\u0007", "turn\u202E", "byte\u{10feff}"])(
  "the printed form of the key %j gets a warning, and its stored form none",
  async (name) => {
    const list = await storeWith([`f/${name}`, "f/z"]);
    const [printed] = (await list("f/")).out.split("\n");
    for (const flag of ["--after", "--from"]) {
      expect((await list("f/", flag, printed)).err).toMatch(new RegExp(`^kvraft: warning: .* ${flag} .* --json\n$`));
    }
    expect(await list("f/", "--after", `f/${name}`)).toEqual({ code: 0, out: "f/z\n", err: "" });
    expect(await list("f/", "--after", "f/y\\deleted")).toEqual({ code: 0, out: "f/z\n", err: "" });
  },
);

test("a start without the prefix is refused, with an error that names its flag", async () => {
  const list = await storeWith(["a", "app/", "app/1", "b"]);
  for (const flag of ["--after", "--from"]) {
    for (const more of [[], ["--reverse"], ["--count"], ["--count", "--reverse"]]) {
      const err = expect.stringContaining(`${flag} "b" lacks the prefix "app/"; pass a whole key, such as "app/b"`);
      expect(await list("app/", flag, "b", ...more)).toEqual({ code: 2, out: "", err });
    }
  }
});

test("the command prints a warning of the library once, and in its own form", async () => {
  const dataDir = scratch();
  const run = (...args: string[]) => promisify(execFile)(process.execPath, [PROGRAM, ...args, "--data-dir", dataDir]);
  await run("put", "every/a/.last", "0");
  const deleted = await run("del", "ever", "--prefix");
  expect(deleted.stderr).toMatch(/^kvraft: warning: [^\n]*\n$/);
});
