/**
 * Jest's jsdom lacks globals such as TextDecoder and setImmediate, and its Buffers are no instances of its Uint8Array.
 * @jest-environment jsdom
 */
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");

const subpaths = Object.keys(require("kvraft/package.json").exports).filter((path) => path !== "./package.json");
test.each(subpaths)("%s loads", (subpath) => {
  expect(Object.keys(require(`kvraft${subpath.slice(1)}`))).not.toEqual([]);
});

test("a store keeps Buffers and long text, also in a snapshot", async () => {
  const { openStore, startNode } = require("kvraft/server");
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-jsdom-"));
  const text = "é".repeat(2000);
  const expectValues = async (kv) => {
    expect((await kv.list("")).entries.map(({ value }) => value)).toEqual([Uint8Array.of(0, 255), text]);
  };
  const start = () => startNode({ nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, dataDir });
  const [store, node] = [await openStore(), await start()];
  for (const kv of [store, node.clerk]) {
    await kv.put("bytes", Buffer.from([0, 255]));
    await kv.put("text", text);
    await expectValues(kv);
  }
  await node.snapshot("kv");
  await Promise.all([store.close(), node.close()]);
  const restarted = await start();
  await expectValues(restarted.clerk);
  await restarted.close();
  rmSync(dataDir, { recursive: true });
});
