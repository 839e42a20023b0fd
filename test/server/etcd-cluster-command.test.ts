import { expect, test } from "vitest";

import { kvraft } from "../harness/process/command-line.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { scratch } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";
import { isFullSoak } from "../harness/runner/soak.js";

test("kvraft cluster names an etcd port that is taken", async () => {
  const taken = String((await EtcdNodes.start(1)).port(1));
  const run = (port: string) =>
    kvraft(["cluster", "--data-dir", scratch(), "--size", "1", "--port", port, "--etcd-port", taken]);
  expect(await run("0")).toMatchObject({ code: 2, err: expect.stringMatching(/a different --etcd-port/) as string });
  expect(await run(taken)).toMatchObject({ code: 2, err: expect.stringMatching(/a node already uses port/) as string });
});

test("kvraft cluster serves etcd's API, and in a later run on the same port without the flag", async () => {
  const args = ["cluster", "--data-dir", scratch(), "--size", "1", "--port", "0"];
  const urls = new Set<unknown>();
  for (const flags of isFullSoak ? [["--etcd-port", "0"], []] : [["--etcd-port", "0"]]) {
    const program = new Program([...args, ...flags]);
    const { etcd } = await program.event(({ event }) => event === "node");
    urls.add(etcd);
    expect(await (await fetch(`${etcd as string}/version`)).json()).toMatchObject({ etcdserver: "3.5.13" });
    program.signal("SIGINT");
    expect(await program.ended).toBe(0);
  }
  expect(urls.size).toBe(1);
});
