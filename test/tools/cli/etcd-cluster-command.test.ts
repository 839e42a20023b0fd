import { expect, test } from "vitest";

import { kvraft } from "../../harness/process/command-line.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { scratch } from "../../harness/process/nodes.js";

test("kvraft cluster names an etcd port that is taken", async () => {
  const taken = String((await EtcdNodes.start(1)).port(1));
  const run = (port: string) =>
    kvraft(["cluster", "--data-dir", scratch(), "--size", "1", "--port", port, "--etcd-port", taken]);
  expect(await run("0")).toMatchObject({ code: 2, err: expect.stringMatching(/a different --etcd-port/) as string });
  expect(await run(taken)).toMatchObject({ code: 2, err: expect.stringMatching(/a node already uses port/) as string });
});
