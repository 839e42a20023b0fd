import { join } from "node:path";

import { expect, test } from "vitest";

import { Exit } from "../../tools/cli/outside.js";
import { freePorts } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";
import { until, within } from "../harness/waiting.js";
import { Build, current, FORMAT_2 } from "./build.js";
import { awaitClusterVersion, codeOf, LIMIT, MixedCluster, SECRET, WAIT_MS } from "./cluster.js";

/** The last release with fixed members. */
const old = Build.of(FORMAT_2);

test.each([
  ["raft", "without a secret", undefined],
  ["paxos", "with a secret", SECRET],
] as const)(
  "a cluster of cluster version 1 can change its members once upgraded (%s, %s)",
  async (engine, _, secret) => {
    const cluster = await MixedCluster.create({ engine, ...(secret && { secret }) });
    await cluster.startWith(old);
    const client = cluster.clientOf(current);
    await client.clerk.put("k", "from the old release", LIMIT);
    const upgraded: ReturnType<MixedCluster["launch"]>[] = [];
    for (const id of cluster.ids) {
      expect(await codeOf(client.members.remove(3, LIMIT))).toBe("VERSION_TOO_LOW");
      await cluster.terminate(id);
      cluster.scripts.set(id, current.script);
      // This node's exit is expected, so the cluster does not supervise it.
      upgraded.push(cluster.launch(id));
      await cluster.awaitStatus(current);
      if (id < 3) await cluster.awaitStatus(old);
    }
    await awaitClusterVersion(client);
    if (secret === undefined) for (const { errors } of upgraded) expect(errors).not.toContain("users");

    const [port] = (await freePorts(1)) as [number];
    const seeds = [`4=127.0.0.1:${port}`, ...cluster.nodes.map(({ id, host, port: own }) => `${id}=${host}:${own}`)];
    const flags = ["--join", "--myid", "4", "--nodes", seeds.join(","), "--data-dir", join(cluster.directory, "data")];
    const joiner = new Program(["serve", "--config", cluster.configOf(1), ...flags], { script: current.script });
    await within(
      WAIT_MS,
      "node 4 serves",
      joiner.event(({ type }) => type === "ready"),
    );
    await client.members.replace(1, { id: 4, host: "127.0.0.1", port }, LIMIT);
    expect(await within(WAIT_MS, "node 1 exits", upgraded[0]!.ended)).toBe(Exit.removed);
    expect(await within(WAIT_MS, "node 1 exits again", cluster.launch(1).ended)).toBe(Exit.removed);

    // The majority now needs the new node.
    upgraded[1]!.signal("SIGKILL");
    expect(await client.clerk.get("k", LIMIT)).toBe("from the old release");
    await until(WAIT_MS, "node 2 is down", async () => (await client.members.list(LIMIT)).failuresTolerated === 0);
  },
);
