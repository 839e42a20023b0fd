import { describe, expect, test } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { NO_CHANGE } from "../../storage/index.js";
import { CoreCluster } from "../harness/core/core-cluster.js";
import { terms } from "../harness/core/core-messages.js";
import { PaxosCluster } from "../harness/core/paxos-cluster.js";
import { runSchedules, Schedule } from "../harness/core/schedule.js";
import { BEHIND_SNAPSHOT, FIGURE_7, FIGURE_8 } from "../harness/core/starts.js";
import { byDepth, SEED } from "../harness/runner/depth.js";

const ENGINES = [
  ["Raft", (size, options) => new CoreCluster(size, options)],
  ["Paxos", (size, options) => new PaxosCluster(size, options)],
] as const;
const STARTS = [FIGURE_7, FIGURE_8, BEHIND_SNAPSHOT];

test.each(ENGINES)(
  "%s: random schedules of loss, repetition, reordering, crashes, slow disks, snapshots, reads and transfers",
  { tags: "slow", timeout: 600_000 },
  (_, makeCluster) => {
    // The seeds are fixed, because others could miss the averages below by chance.
    const { total, seeds } = runSchedules(byDepth(200, 1200), 1, makeCluster, STARTS);
    // Check that the fuzzer exercised something, or it could find nothing.
    expect(total.commits).toBeGreaterThan(seeds * 30);
    expect(total.terms).toBeGreaterThan(seeds * 3);
    expect(total.reads).toBeGreaterThan(seeds * 3);
    expect(total.restores).toBeGreaterThan(seeds / 6);
    expect(total.crashes).toBeGreaterThan(seeds);
    expect(total.outages).toBeGreaterThan(seeds / 2);
  },
);

test.each(ENGINES)("%s: random schedules of new seeds", { tags: "slow", timeout: 600_000 }, (_, makeCluster) => {
  // By default, these seeds follow the fixed ones above.
  runSchedules(byDepth(200, 1200), SEED === 1 ? 1201 : SEED, makeCluster, STARTS);
});

describe("the starting states", () => {
  test.each([
    [
      FIGURE_7,
      [
        "1x3 4x2 5x2 6x3",
        "1x3 4x2 5x2 6x2",
        "1x3 4",
        "1x3 4x2 5x2 6x4",
        "1x3 4x2 5x2 6x3 7x2",
        "1x3 4x4",
        "1x3 2x3 3x5",
      ],
    ],
    [FIGURE_8, ["1 2 4", "1 2", "1", "1", "1 3"]],
  ])("$name has the paper's logs", (start, logs) => {
    const cluster = new CoreCluster(start.servers, { config: { noopOnElection: true } });
    start.reach(cluster, new SeededRandom(SEED));
    expect(cluster.all.map((n) => cluster.logTerms(n))).toEqual(logs.map(terms));
  });

  test.each(ENGINES)("%s: the follower behind a snapshot catches up by installing it", (_, makeCluster) => {
    const cluster = makeCluster(BEHIND_SNAPSHOT.servers, {});
    BEHIND_SNAPSHOT.reach(cluster, new SeededRandom(SEED));
    cluster.run(5000);
    expect(cluster.restores).toBe(1);
  });
});

describe.each(ENGINES)("%s: a schedule fails", (_, makeCluster) => {
  test("if an election could lose a committed entry", () => {
    const schedule = new Schedule(1, makeCluster, FIGURE_8);
    const { oracle } = schedule.cluster;
    const erase = (server) => {
      const event = { server, write: { ...NO_CHANGE, truncateFrom: 1 } };
      oracle.writing(event);
      oracle.durable(event);
    };
    schedule.cluster.run(5000);
    schedule.cluster.commit(schedule.cluster.leader(), "kept");
    erase(0);
    erase(1);
    // Three of the five disks still hold the entry, and every majority includes one of them.
    oracle.checkPossibleElections();
    erase(2);
    expect(() => schedule.run()).toThrow("could win an election without");
  });

  test("if the cluster commits only while all servers are up", () => {
    const schedule = new Schedule(1, makeCluster, BEHIND_SNAPSHOT);
    const { cluster } = schedule;
    const arrive = cluster.arrive.bind(cluster);
    cluster.arrive = (packet) => {
      if (cluster.all.every((n) => cluster.isUp(n))) arrive(packet);
    };
    expect(() => schedule.run()).toThrow(/nothing is committed in \d+ ms with only server \d down/);
  });
});
