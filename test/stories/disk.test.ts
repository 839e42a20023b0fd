import { expect, test } from "vitest";

import { FIRST_SEGMENT, snapshotAt, storageStory } from "../harness/core/storage-story.js";
import { Story } from "../harness/core/story.js";
import { kvOf, nodeStory } from "../harness/sim/node-story.js";

test("a server without peers acknowledges only durable entries", () => {
  // Its disk is slow when two commands come.
  const story = Story.led(1);
  story.holdDisk(0);
  story.propose(0, "a");
  story.propose(0, "b");
  // It is a majority, but its log in memory does not count.
  story.expectCommitIndex(0, 0);
  // Each command is committed when its own write is done.
  story.releaseDisk(0, 1);
  story.expectCommitted(0, "a");
  // A crash loses the second command, which was never acknowledged.
  story.crash(0);
  story.restart(0);
  story.expectLog(0, "1");
});

test("a candidate does not count its own vote before it is durable", () => {
  // The disk is slow when a server without peers campaigns, in term 1 and then in term 2.
  const story = new Story(1, { config: { preVote: false } });
  story.holdDisk(0);
  story.standForElection(0);
  // One vote would be enough; but after a crash it might give another in the same term.
  expect(story.core(0).state).toMatchObject({ role: "candidate", term: 1 });
  // Its timer runs out before it can tell that its disk is slow.
  story.core(0).state.electionDeadline = story.now;
  story.standForElection(0);
  // The write of its vote in term 1 is done, which is none in term 2.
  story.releaseDisk(0, 1);
  expect(story.core(0).state).toMatchObject({ role: "candidate", term: 2 });
  // It leads when the vote of term 2 is written.
  story.releaseDisk(0);
  story.expectLeads(0, 2);
});

test(
  "if only the second of two unsynced records reaches the disk, that is a torn tail and not corruption",
  storageStory(
    async (story) => {
      // The first entry is durable; the next two, a record each, wait for their sync.
      story.append(1, "a");
      await story.settled();
      const end = story.disk.size(FIRST_SEGMENT);
      story.disk.holdSyncs();
      const lost = story.append(2, "b", "c");
      await story.settled();
      const middle = (end + story.disk.size(FIRST_SEGMENT)) / 2;
      // Power is lost: the disk has written the second record, and a hole where the first should be.
      story.disk.losePower(({ path, position }) => path === FIRST_SEGMENT && position >= middle, false);
      // The server starts all the same, with what was acknowledged, and says what it has cut off.
      await story.start();
      expect(story.found).toEqual(["a"]);
      expect(story.storage.recovery.cut).toMatchObject({ file: FIRST_SEGMENT, offset: end });
      expect(lost.settled).toBe(false);
      // What it writes there now stays, and nothing of the old end comes back behind it.
      story.append(2, "B");
      await story.settled();
      story.disk.losePower(() => false, false);
      await story.start();
      expect(story.found).toEqual(["a", "B"]);
    },
    { recordBytes: 1 },
  ),
);

test(
  "files that were created and renamed survive a power loss",
  storageStory(
    async (story) => {
      // The log goes on in a second file, and there is a snapshot: three files were made under other names and renamed.
      const first = story.append(1, "a".repeat(2000));
      const second = story.append(2, "b");
      const third = story.append(3, "c");
      await story.settled();
      story.save({ snapshot: snapshotAt(2, "ab") });
      await story.settled();
      const fourth = story.append(4, "d");
      await story.settled();
      expect([first, second, third, fourth].every(({ settled }) => settled)).toBe(true);
      // Power is lost: what was not synced is gone, and names that were not are as they were before.
      story.disk.losePower(() => false, false);
      await story.start();
      // Everything that was acknowledged is there, and nothing is there under an unfinished name.
      expect(story.storage.load().snapshot).toMatchObject({ index: 2 });
      expect(story.found).toEqual(["c", "d"]);
      expect(story.disk.names.every((name) => /\/(wal-\d+\.log|snapshot-\d+\.data)$/.test(name))).toBe(true);
    },
    { segmentBytes: 1024 },
  ),
);

test(
  "a torn tail with a huge garbage length is truncated",
  storageStory(async (story) => {
    // One entry is durable, another is being written.
    story.append(1, "a");
    await story.settled();
    const end = story.disk.size(FIRST_SEGMENT);
    story.disk.holdSyncs();
    story.append(2, "b");
    await story.settled();
    // Power is lost; where the record should begin there is garbage, which says that four gigabytes follow.
    story.disk.losePower(() => false, false);
    story.disk.scribble(FIRST_SEGMENT, end, new Uint8Array(100).fill(0xff));
    // The server starts with the first entry, and cuts the garbage off.
    await story.start();
    expect(story.found).toEqual(["a"]);
    expect(story.storage.recovery.cut).toMatchObject({ offset: end, bytes: 100 });
    expect(story.disk.size(FIRST_SEGMENT)).toBe(end);
  }),
);

test(
  "nothing is acknowledged before it is synced",
  storageStory(async (story) => {
    // An entry is written, and the sync takes forever.
    story.disk.holdSyncs();
    const write = story.append(1, "a");
    await story.settled();
    expect(story.disk.heldSyncs).toBe(1);
    // The write is not acknowledged, and it is gone after a power loss.
    expect(write.settled).toBe(false);
    story.disk.losePower(() => false, false);
    await story.start();
    expect(story.found).toEqual([]);
    // Written again and synced, it is acknowledged, and survives.
    const again = story.append(1, "a");
    await story.settled();
    expect(again).toMatchObject({ settled: true });
    expect(again.error).toBeUndefined();
    story.disk.losePower(() => false, false);
    await story.start();
    expect(story.found).toEqual(["a"]);
  }),
);

test(
  "a flipped bit in the middle of the log, or in the snapshot, is rejected and never truncated away",
  storageStory(async (story) => {
    // Three entries are durable, and a snapshot holds the first.
    for (const [i, text] of ["1111", "2222", "3333"].entries()) {
      story.append(i + 1, text);
      await story.settled();
    }
    story.save({ snapshot: snapshotAt(1, "one") });
    await story.settled();
    const snapshot = story.disk.names.find((name) => name.endsWith(".data"))!;
    for (const [path, text] of [
      [FIRST_SEGMENT, "2222"],
      [snapshot, "one"],
    ] as const) {
      // Of one of them a bit flips; good records stand behind it.
      story.disk.losePower(() => true, true);
      const position = story.disk.content(path).indexOf(text);
      story.disk.flipBit(path, position);
      const damaged = story.disk.content(path);
      // The server does not start, names the file, and leaves it as it is.
      await expect(story.start()).rejects.toMatchObject({ code: "CORRUPT_LOG", file: path });
      expect(story.disk.content(path)).toEqual(damaged);
      // With the bit put right it starts with everything.
      story.disk.flipBit(path, position);
      await story.start();
      expect(story.found).toEqual(["2222", "3333"]);
    }
  }),
);

test(
  "a full disk makes a leader step down but not stop, and it resumes when there is space",
  nodeStory(async (cluster, leader, clerk) => {
    // The leader's disk is full when a write comes; the two others store it.
    const { faults } = cluster.machine(leader).disk;
    faults.capacityBytes = 0;
    const { clock } = cluster.runtime;
    const fullAt = clock.now();
    await clerk.append("k", "b");
    // It gives leadership away, and does not wait for its writes to take suspiciously long: they will not succeed.
    await cluster.until(() => kvOf(cluster, leader).role !== "leader");
    expect(clock.now() - fullAt).toBeLessThan(500);
    const next = await cluster.leader(
      "kv",
      cluster.ids.filter((id) => id !== leader),
    );
    await clerk.append("k", "c");
    // It has not stopped: it says that its disk is full, and its store is still there.
    expect(cluster.failures).toEqual([]);
    expect(kvOf(cluster, leader)).toMatchObject({ failure: null, disk: { health: "full" }, store: { keys: 1 } });
    // With space it goes on without a restart, and makes a majority with the new leader alone.
    faults.capacityBytes = Infinity;
    await cluster.until(() => kvOf(cluster, leader).disk!.health === "ok");
    cluster.isolate(6 - leader - next.id);
    await clerk.append("k", "d");
    expect(await clerk.get("k")).toBe("abcd");
  }),
);

test(
  "a server that lost committed entries to corruption neither votes nor campaigns",
  storageStory(async (disk) => {
    // Servers 0 and 1 have committed three entries, of which server 2 has none; what 0 has is also on this disk.
    const cluster = Story.led();
    for (const [i, command] of ["a", "b", "c"].entries()) {
      cluster.propose(0, command);
      cluster.carry(0, 1);
      const rows = cluster
        .disk(0)
        .load()
        .entries.slice(i, i + 1);
      disk.save({ hardState: i === 0 ? [1, 0] : null, firstIndex: i + 1, entries: rows });
      await disk.settled();
    }
    cluster.expectCommitIndex(0, 3);
    // All crash, and the record of the second entry is damaged: the log could be cut off after the first.
    cluster.crashAll();
    disk.disk.losePower(() => true, true);
    disk.disk.flipBit(FIRST_SEGMENT, disk.disk.content(FIRST_SEGMENT).indexOf("b", 56));
    // Server 0 refuses to start with a shorter log, so it does not vote for server 2, which has none.
    await expect(disk.start()).rejects.toMatchObject({ code: "CORRUPT_LOG" });
    cluster.restart(2);
    cluster.silence();
    for (let attempt = 0; attempt < 3; attempt++) {
      cluster.standForElection(2);
      cluster.deliverAll();
    }
    expect(cluster.leader()).toBeNull();
    // Server 1 comes back and is elected, with all three entries.
    cluster.restart(1);
    cluster.elect(1, [2]);
    cluster.commit(1, "d");
    cluster.expectCommitted(2, "a", "b", "c", "d");
  }),
);
