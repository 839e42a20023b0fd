// @module-tag slow

// Servers whose entries pause: the work of a turn is bounded, and no reader sees half an entry.

import { describe, expect, test } from "vitest";

import { makePaxos } from "../../../paxos/index.js";
import { makeRaft } from "../../../raft/index.js";
import { SLICE_WORK } from "../../../runtime/index.js";
import { mostWorkPerTurn } from "../../harness/turns.js";
import { putQueueKeys } from "../../harness/sim/queue-keys.js";
import { deletes, fill, SMALL, times, withServer } from "./pausing-server.js";

describe.each([
  ["Raft", makeRaft],
  ["Paxos", makePaxos],
])("with %s", (_, engine) => {
  test("many commands in one entry share the budget of a turn", () =>
    withServer(engine, SMALL, async ({ clerk }) => {
      const writer = clerk();
      await fill(writer, 50, 20);
      const most = await mostWorkPerTurn(() => Promise.all(times(50, (i) => writer.deleteRange(`f${i}/`))));
      expect(most).toBeLessThan(2 * SMALL.work);
    }));

  test("reads, watches and snapshots do not see the writes of a transaction that is then refused", () =>
    withServer(engine, SMALL, async ({ clerk, paused, server }) => {
      const writer = clerk();
      const reader = clerk();
      const lister = clerk();
      await fill(writer, 10, 100);
      await writer.put("bytes", new Uint8Array(1));
      const { revision } = server.status();
      const watch = reader.watch("", { from: revision + 1 })[Symbol.asyncIterator]();
      const change = watch.next();
      // After this read barrier, a read at an applied revision needs none.
      await lister.get("f0/0");
      const refused = writer.compare([], [...deletes(10), ["append", "bytes", "text"]]).catch(({ code }) => code);
      await paused();
      const seen = await Promise.all([
        reader.get("f0/0"),
        lister.list("f0/", { at: revision }).then(({ entries }) => entries.length),
        server.read(() => server.store.size),
        server.snapshot().then(() => server.access.isReadable),
        Promise.resolve(server.status().revision),
      ]);
      expect([...seen, await refused]).toEqual(["v", 100, 1001, true, revision, "NOT_TEXT"]);
      await writer.put("next", "");
      expect((await change).value).toMatchObject({ revision: revision + 1, changes: [{ entry: { key: "next" } }] });
    }));

  test("a series of large entries starves neither reads nor keep-alives", () =>
    withServer(engine, SMALL, async ({ clerk, runtime }) => {
      const holder = clerk();
      const lock = await holder.lock("a", { ttlMs: 1500 });
      const endMs = runtime.clock.now() + 2000;
      const load = times(2, async () => {
        for (const writer = clerk(); runtime.clock.now() < endMs;) await fill(writer, 1, 500);
      });
      while (runtime.clock.now() < endMs) await holder.get("a", { timeoutMs: 500 });
      await Promise.all(load);
      expect(lock.signal.aborted).toBe(false);
    }));

  test("locks and leases outlive an entry that takes twice their TTL, and an ended one is not renewed", () =>
    withServer(engine, { work: 500, pauseMs: 300 }, async ({ clerk, runtime, server }) => {
      const writer = clerk();
      const holder = clerk();
      await fill(writer, 20, 100);
      const ttlMs = 4000;
      const held = [
        await holder.lock("a", { ttlMs }),
        await holder.lease({ ttlMs }),
        await holder.lock("b", { ttlMs }),
      ];
      await runtime.clock.sleep(ttlMs / 2);
      await writer.deleteRange("locks/b/");
      const startMs = runtime.clock.now();
      await writer.compare([], deletes(20));
      expect(runtime.clock.now() - startMs).toBeGreaterThan(2 * ttlMs);
      await runtime.clock.sleep(1000);
      expect([held.map(({ signal }) => signal.aborted), server.status().leases]).toEqual([[false, false, true], 2]);
    }));

  test("a server that is stopped within an entry fails its readers, and applies no more", () =>
    withServer(engine, SMALL, async ({ clerk, paused, runtime, server }) => {
      const writer = clerk();
      await fill(writer, 10, 100);
      const { revision } = server.status();
      writer.compare([], deletes(10), [], { timeoutMs: 100 }).catch(() => {});
      await paused();
      const snapshot = server.snapshot().catch(({ code }) => code);
      server.kill();
      await runtime.clock.sleep(500);
      expect([await snapshot, server.status().revision]).toEqual(["STOPPED", revision]);
    }));
});

test("lists at an earlier revision skip newer keys in slices, before their first row and after it", () =>
  withServer(makeRaft, undefined, async ({ clerk, server }) => {
    const reader = clerk();
    await Promise.all(["f2", "g"].map((key) => reader.put(key, "old")));
    const { revision } = server.status();
    await fill(reader, 20, 1000);
    const keys: string[] = [];
    const most = await mostWorkPerTurn(async () => {
      const lists = await Promise.all(times(4, () => reader.list("", { at: revision })));
      keys.push(...lists.flatMap(({ entries }) => entries.map(({ key }) => key)));
    });
    expect(keys).toEqual(times(4, () => ["f2", "g"]).flat());
    expect(most).toBeLessThan(4 * SLICE_WORK);
  }));

test("a long wait queue is read in slices, and its waiter follows the changes made meanwhile", () =>
  withServer(makeRaft, SMALL, async ({ clerk, runtime }) => {
    const writer = clerk();
    const keysOf = (batch: number) => times(1000, (i) => `locks/a/${batch}-${i}`);
    await Promise.all(times(12, (batch) => putQueueKeys(writer, keysOf(batch))));
    const most = await mostWorkPerTurn(async () => {
      let isHeld = false;
      const locked = clerk()
        .lock("a")
        .then(() => (isHeld = true));
      await writer.deleteRange("locks/a/1-");
      await runtime.clock.sleep(200);
      for (const batch of [0, 2, 3, 4, 5, 6, 7, 8, 9, 10]) await writer.deleteRange(`locks/a/${batch}-`);
      await runtime.clock.sleep(200);
      expect(isHeld).toBe(false);
      await writer.deleteRange("locks/a/11-");
      await locked;
    });
    expect(most).toBeLessThan(SLICE_WORK);
  }));
