import { beforeEach, describe, expect, test } from "vitest";

import type { LoadFigures } from "../../tools/cli/cluster/load.js";
import { kvraft } from "../harness/process/command-line.js";
import { TestNodes } from "../harness/process/nodes.js";

const lists = (nodes: TestNodes): string =>
  nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`).join(",");

describe("commands against a cluster", () => {
  let nodes: TestNodes;
  let environment: Record<string, string>;
  beforeEach(async () => {
    nodes = await TestNodes.start(3, { groups: ["kv", "other"], timeout: 100 });
    environment = { KVRAFT_NODES: lists(nodes) };
  });

  test("bench", async () => {
    const args = ["bench", "--clients", "3", "--seconds", "1", "--keys", "20", "--value-bytes", "10"];
    const { code, out, err } = await kvraft([...args, "--mix", "put", "--json"], environment);
    expect({ code, err }).toEqual({ code: 0, err: "" });
    const figures = JSON.parse(out) as LoadFigures;
    expect(figures).toMatchObject({ mix: "put", clients: 3, seconds: 1, keys: 20, valueBytes: 10 });
    expect(figures.operations).toBeGreaterThan(0);
    expect(figures.perSecond).toBe(figures.operations);
    expect(figures.p50Ms).toBeLessThanOrEqual(figures.p99Ms);
    expect(figures.p99Ms).toBeLessThanOrEqual(figures.maxMs);

    expect(await kvraft(args, environment)).toMatchObject({
      code: 0,
      out: expect.stringMatching(
        /^mixed, 3 clients: \d+ operations in 1 s, \d+\/s; p50 .* ms, p99 .* ms, max .* ms\n$/,
      ),
      err: "writing 20 keys, warming up, then measuring for 1 s ...\n",
    });
    expect(await kvraft(["get", "bench000"], environment)).toMatchObject({ code: 1, err: 'no key "bench000"\n' });
  });
});
