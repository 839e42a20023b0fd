import { describe, expect, test } from "vitest";

import type { ClientEnd } from "../../../labrpc/index.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { Tap } from "../../harness/sim/tapped-end.js";
import { eventually } from "../../harness/waiting.js";
import { bytesOf, ENGINES, Sender, textOf, VirtualGroup } from "./virtual-group.js";

const REQUEST = "Group.Request";

/** Returns the batches that a client sent, as strings and without retransmissions. */
function batchesOf(tap: Tap): string[][] {
  const sent = tap.calls.filter(({ method }) => method === REQUEST);
  const batches = new Map(
    sent.map(({ args }) => (args as [number, number, number, Uint8Array[]]).slice(2) as [number, Uint8Array[]]),
  );
  return [...batches.values()].map((items) => items.map(textOf));
}

const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

describe.each(ENGINES)("the send buffer, over $name", ({ engine }) => {
  /** Creates a client whose calls get an immediate reply, and records what it sends. */
  function tapped(group: VirtualGroup, bufferSize: number, flushIntervalMs = 1000): { sender: Sender; tap: Tap } {
    const tap = new Tap(group.clientEnds());
    return { sender: group.sender({ bufferSize, flushIntervalMs }, tap.ends), tap };
  }

  test("is sent when it is full, when the flush interval has passed, and on flush", () =>
    forSeeds(1, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      await group.leader();
      const { sender, tap } = tapped(group, 3);
      const first = ["a", "b", "c", "d"].map((item) => sender.submit(item));
      expect(await Promise.all(first.slice(0, 3))).toEqual(["1:a", "2:b", "3:c"]);
      expect(batchesOf(tap)).toEqual([["a", "b", "c"]]);
      const before = runtime.clock.now();
      expect(await first[3]).toBe("4:d");
      expect(runtime.clock.now() - before).toBeLessThanOrEqual(1000);
      expect(batchesOf(tap)).toEqual([["a", "b", "c"], ["d"]]);
      const last = sender.submit("e");
      sender.client.flush();
      expect(await last).toBe("5:e");
      expect(runtime.clock.now() - before).toBeLessThan(1100);
      await sender.client.idle();
    }));

  test("is sent when its size is reduced; items that wait behind a batch in flight are sent together", () =>
    forSeeds(1, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      const { sender, tap } = tapped(group, 100);
      const first = ["a", "b"].map((item) => sender.submit(item));
      sender.client.bufferSize = 2;
      await runtime.clock.sleep(0);
      const more = ["c", "d", "e", "f"].map((item) => sender.submit(item));
      await Promise.all([...first, ...more]);
      expect(batchesOf(tap)).toEqual([
        ["a", "b"],
        ["c", "d", "e", "f"],
      ]);
    }));

  test("a first request is full at 64 KiB, and the next one grows; a large call is sent alone", () =>
    forSeeds(1, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      const { sender, tap } = tapped(group, 1000);
      const half = "x".repeat(33 << 10);
      const large = "y".repeat(100 << 10);
      await Promise.all([half, half, half, large, "z"].map((item) => sender.submit(item)));
      expect(batchesOf(tap).map((batch) => batch.length)).toEqual([1, 2, 1, 1]);
      expect(group.node(await group.leader()).journal.items.map((item) => item.length)).toEqual(
        [half, half, half, large, "z"].map((x) => x.length),
      );
    }));

  test("items are applied in submission order, also ahead of an explicit batch", () =>
    forSeeds(3, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      const sender = group.sender({ bufferSize: 3 });
      const items = names("i", 50);
      const answers = items.map((item) => sender.submit(item));
      const batch = sender.submitAll("x", "y");
      const after = sender.submit("after");
      await Promise.all([...answers, batch, after]);
      await eventually(runtime, () => group.journals.every((journal) => journal.length === 53));
      for (const journal of group.journals) expect(journal).toEqual([...items, "x", "y", "after"]);
      expect(await batch).toEqual(["51:x", "52:y"]);
    }));

  test("an explicit batch stays contiguous despite concurrent writers", () =>
    forSeeds(5, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      group.network.reliable(false);
      const senders = [0, 1, 2].map(() => group.sender({ bufferSize: 2, flushIntervalMs: 1 }));
      const calls = senders.flatMap((sender, s) =>
        names(`${s}-`, 6).flatMap((name) => [
          sender.submitAll(`${name}a`, `${name}b`, `${name}c`),
          sender.submit(name),
        ]),
      );
      await Promise.all(calls);
      const journal = group.node(await group.leader()).journal.items;
      expect(journal.length).toBe(3 * 6 * 4);
      for (const [i, item] of journal.entries()) {
        if (item.endsWith("a")) {
          expect(journal.slice(i, i + 3)).toEqual(["a", "b", "c"].map((x) => item.slice(0, -1) + x));
        }
      }
    }));
});

describe.each(ENGINES)("exactly once, over $name", ({ engine }) => {
  test("after a restart of all nodes the callback is run again for the whole log; items that are repeated still count once", () =>
    forSeeds(3, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      const tap = new Tap(group.clientEnds());
      const sender = group.sender({ bufferSize: 1 }, tap.ends);
      for (const item of names("i", 10)) await sender.submit(item);
      // The last item is applied, but all nodes crash before its reply is sent.
      let isLost = true;
      tap.onReply = (reply, { method }) => (isLost && method === REQUEST ? null : reply);
      const last = sender.submit("last");
      await eventually(runtime, () => group.journals.every((journal) => journal.includes("last")));
      group.shutdownAll();
      group.startAll();
      isLost = false;
      group.connectClients();
      expect(await last).toBe("11:last");
      await eventually(runtime, () => group.journals.every((journal) => journal.length === 11));
      for (const journal of group.journals) expect(journal).toEqual([...names("i", 10), "last"]);
    }));

  test("across leader changes, every node applies every item once, in its client's order", { tags: "slow" }, () =>
    forSeeds(8, async (runtime) => {
      const group = new VirtualGroup(runtime, engine, { user: (journal) => journal, maxRaftState: 2000 });
      group.network.reliable(false);
      const clients = [0, 1, 2].map((c) => ({ prefix: `${c}:`, sender: group.sender({ bufferSize: 4 }) }));
      const load = Promise.all(
        clients.map(async ({ prefix, sender }) => {
          for (let k = 0; k < 25; k++) {
            await Promise.all(names(`${prefix}${k}/`, 4).map((item) => sender.submit(item)));
          }
        }),
      );
      for (let fault = 0; fault < 4; fault++) {
        await runtime.clock.sleep(runtime.random.int(100, 900));
        const leader = await group.leader();
        if (fault % 2 === 0) {
          group.shutdown(leader);
          await runtime.clock.sleep(400);
          group.start(leader);
        } else {
          group.isolate(leader);
          await runtime.clock.sleep(1200);
          group.heal();
        }
      }
      await load;
      await eventually(runtime, () => group.journals.every((journal) => journal.length >= 300), 20_000);
      const [first, ...others] = group.journals as [string[], ...string[][]];
      for (const other of others) expect(other).toEqual(first);
      for (const { prefix } of clients) {
        const own = first.filter((item) => item.startsWith(prefix));
        expect(own).toEqual(Array.from({ length: 25 }, (_, k) => names(`${prefix}${k}/`, 4)).flat());
      }
    }),
  );

  test(
    "two clients through two nodes at the same time, six rounds: all twelve values, once, on all nodes",
    { tags: "slow" },
    () =>
      forSeeds(20, async (runtime) => {
        const group = new VirtualGroup(runtime, engine);
        group.network.reliable(false);
        const senders = [
          group.sender({ bufferSize: 1 }, group.clientEnds([0, 1, 2])),
          group.sender({ bufferSize: 1 }, group.clientEnds([1, 0, 2])),
        ];
        for (let round = 1; round <= 6; round++) {
          await Promise.all(senders.map((sender, i) => sender.submit(`${round}/${i}`)));
        }
        await eventually(runtime, () => group.journals.every((journal) => journal.length >= 12));
        const [first, ...others] = group.journals as [string[], string[], string[]];
        expect(new Set(first).size).toBe(12);
        expect(first.length).toBe(12);
        for (const other of others) expect(other).toEqual(first);
        expect(first.map((item) => item[0])).toEqual([1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6, 6].map(String));
      }),
  );
});

describe.each(ENGINES)("failed calls, over $name", ({ engine }) => {
  test("if a callback throws on every node, the client's error says that the group has stopped, and why", () =>
    forSeeds(3, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      for (const { journal } of group.nodes as { journal: { onItem: (item: string) => void } }[]) {
        journal.onItem = (item) => {
          if (item === "bad") throw new Error("out of paper");
        };
      }
      const sender = group.sender();
      await sender.submit("good");
      await expect(sender.submit("bad")).rejects.toMatchObject({
        code: "STATE_MACHINE",
        maybeApplied: true,
        message: expect.stringMatching(/out of paper/) as string,
      });
      await expect(sender.submit("more")).rejects.toMatchObject({ code: "STATE_MACHINE" });
      for (const journal of group.journals) expect(journal).toEqual(["good"]);
    }));

  test("a malformed request fails only for its sender", () =>
    forSeeds(1, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      const [end] = group.clientEnds([await group.leader()]) as [ClientEnd];
      for (const items of [["text"], [[]], [["text"]], bytesOf("x"), []]) {
        await expect(end.call(REQUEST, [1, 1, 1, items])).rejects.toMatchObject({ code: "HANDLER_FAILED" });
      }
      await expect(end.call("Group.Ask", [["x"]])).rejects.toMatchObject({ code: "HANDLER_FAILED" });
      expect(await group.sender().submit("a")).toBe("1:a");
    }));
});
