// @module-tag slow

import { join } from "node:path";

import { expect } from "vitest";

import { KV_SERVICE, OpKind } from "../../kvraft/internal.js";
import { BatchAt, batchesIn, EntryKind, OpenEntryAt, type RequestArgs } from "../../service/entries.js";
import { Status, type Reply } from "../../service/messages.js";
import { readStored } from "../../storage/index.js";
import { scratch } from "../harness/process/nodes.js";
import { expectAnswers, fixturesOf, testEachKind } from "./checks.js";
import { readFixture, writeFiles, type Image } from "./fixture.js";
import { entriesIn } from "./raw-commands.js";
import { StoredWorld } from "./simulated.js";

/**
 * Repeats the last request of each session in the log of node 3, which has no snapshot. The leader has stamped some of
 * the logged commands, so a command whose effect would show takes their numbers.
 */
async function lastRequests({ clusters }: Image): Promise<RequestArgs<unknown>[]> {
  const directory = join(writeFiles(clusters[0]![2]!.files, scratch()), "node-3/kv");
  const entries = entriesIn(await readStored(directory, (state) => state));
  const requests = new Map<number, RequestArgs<unknown>>();
  for (const batch of [...entries.values()].flatMap(batchesIn)) {
    const session = batch[BatchAt.session];
    // A session's id is the index of the entry that has opened it.
    const open = entries.get(session)!;
    expect(open[0]).toBe(EntryKind.open);
    const slots = batch[BatchAt.slots].map(() => [OpKind.append, "stream", "again"]);
    requests.set(session, [session, open[OpenEntryAt.token] as string, batch[BatchAt.firstSeq], slots]);
  }
  return [...requests.values()];
}

// No client of today's protocol has a session in data of format 1.
const WITH_SESSIONS = fixturesOf("cluster-raft", "cluster-paxos").filter(({ release }) => release.dataFormat > 1);

testEachKind(
  WITH_SESSIONS,
  "a request that $name has applied is answered again, and not applied twice",
  async (fixture) => {
    const image = readFixture(fixture).find(({ name }) => name === "stopped")!;
    const requests = await lastRequests(image);
    expect(requests.length).toBeGreaterThan(2);
    await StoredWorld.run(image, async (world) => {
      await world.start();
      await world.untilUpgraded();
      // Node 1 knows the first session only from its snapshot.
      await world.connect().transferLeadership(1);
      const { localEnd } = world.home[0]!.node.groupOf("kv");
      for (const request of requests) {
        const reply = await localEnd.call<Reply>(`${KV_SERVICE}.Request`, request);
        expect(reply[0], JSON.stringify(reply)).toBe(Status.ok);
      }
      await expectAnswers(world);
    });
  },
);
