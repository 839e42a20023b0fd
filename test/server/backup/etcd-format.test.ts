// @module-tag slow

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";

test("a backup in etcd's format holds one group, and is the same online and from a directory", async () => {
  const nodes = await TestNodes.start(1, { groups: ["kv", "other"] });
  await nodes.node(1).clerk.put("a", "only in kv");
  const [{ host, port }] = nodes.addresses;
  const file = join(scratch(), "kv.db");
  const backUp = (...flags: string[]) => kvraft(["backup", file, "--format", "etcd", ...flags]);
  const online = ["--nodes", `${host}:${port}`, "--timeout", "30s"];

  expect((await backUp(...online, "--group", "none")).err).toContain("(there are: kv, other)");
  expect((await kvraft(["backup", file, ...online, "--group", "kv"])).err).toContain("--group needs --format etcd");
  expect(existsSync(file)).toBe(false);
  expect((await backUp(...online, "--group", "other")).code).toBe(0);
  expect(readFileSync(file).includes("only in kv")).toBe(false);
  expect(await backUp(...online)).toMatchObject({ code: 0, err: expect.stringContaining("without users") });
  const expected = readFileSync(file);
  expect(expected.includes("only in kv")).toBe(true);

  await nodes.stop(1);
  const fromDir = ["--from-dir", join(nodes.dataDir, "node-1"), "--groups", "kv,other"];
  expect((await backUp(...fromDir, "--group", "none")).err).toContain("(there are: kv, other)");
  expect(await backUp(...fromDir)).toMatchObject({ code: 0, err: expect.stringContaining("may be missing") });
  expect(readFileSync(file).equals(expected)).toBe(true);
});

test("a backup from a directory has the history that no client has compacted, beyond the log's limit for it", async () => {
  // In this heap, that limit is 256 KiB.
  const nodes = await TestNodes.start(1, { etcdPort: 0, runtime: { ...realRuntime(), heapBytes: 16 << 20 } });
  const { clerk } = nodes.node(1);
  await clerk.put("k", "the first value");
  for (let i = 0; i < 5; i++) await clerk.put("k", "x".repeat(100_000));
  await nodes.stop(1);
  const file = join(scratch(), "kv.db");
  await kvraft(["backup", file, "--format", "etcd", "--from-dir", join(nodes.dataDir, "node-1")]);
  expect(readFileSync(file).includes("the first value")).toBe(true);
});
