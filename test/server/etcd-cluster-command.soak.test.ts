import { expect, test } from "vitest";

import { scratch } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";

test("kvraft cluster serves etcd's API, and in a later run on the same port without the flag", async () => {
  const args = ["cluster", "--data-dir", scratch(), "--size", "1", "--port", "0"];
  const urls = new Set<unknown>();
  for (const flags of [["--etcd-port", "0"], []]) {
    const program = new Program([...args, ...flags]);
    const { etcd } = await program.event(({ event }) => event === "node");
    urls.add(etcd);
    expect(await (await fetch(`${etcd as string}/version`)).json()).toMatchObject({ etcdserver: "3.5.13" });
    program.signal("SIGINT");
    expect(await program.ended).toBe(0);
  }
  expect(urls.size).toBe(1);
});
