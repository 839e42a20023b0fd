import { expect, test } from "vitest";

import { kvraft } from "../../harness/process/command-line.js";
import { TestNodes } from "../../harness/process/nodes.js";

test("the commands set, keep and print TTLs", async () => {
  const nodes = await TestNodes.start(1);
  const environment = { KVRAFT_NODES: nodes.addresses.map(({ host, port }) => `${host}:${port}`).join(",") };
  const run = async (...args: string[]): Promise<string> => {
    const { out, err } = await kvraft(args, environment, { isTerminal: false });
    return out + err;
  };
  expect(await run("increment", "a", "--ttl", "1h")).toBe("1\n");
  expect(await run("incr", "a", "--by", "-3", "--ttl", "5h")).toBe("-2\n");
  await run("put", "a", "7", "--keep-ttl");
  await run("cas", "a", "7", "8", "--keep-ttl");
  await run("txn", "put a 9 ttl keep", "put b text");
  expect(await run("list", "--reverse", "--with-ttl")).toMatch(/^b\tpermanent\ttext\na\t3[56]\d\d(\.\d+)?s\t9\n$/);
  expect([await run("touch", "b", "2h"), await run("touch", "c", "2h")]).toEqual(["ok\n", 'no key "c"\n']);
  expect(await run("ttl", "b")).toMatch(/^7[12]\d\d(\.\d+)?s\n$/);
  expect(JSON.parse(await run("ttl", "b", "--json"))).toMatchObject({ exists: true, ttlMs: 7_200_000, lease: null });
  expect(await run("touch", "b", "30")).toContain("give <ttl> a unit, as in 30s or 30ms");
  expect(await run("put", "b", "x", "--ttl", "1s", "--keep-ttl")).toContain("either --ttl or --keep-ttl");
});
