// Each threshold of the optional snapshots, from both sides.

import { describe, expect, test } from "vitest";

import { RULES, type Facts } from "../../../../server/node/space/snapshot-rules.js";

const MIB = 1 << 20;
const HURRIED = { hurry: true, method: "compact" };
const THROTTLED = { hurry: false, method: "compact" };

const DISK = { isOk: true, isBusy: false, fitsHistory: true, maxResidentBytes: 64 * MIB };
/** A lone node with an empty state, which has applied a short log. */
const IDLE: Facts = {
  isAlone: true,
  isSuspended: false,
  isTakingSnapshot: false,
  keepsLog: false,
  hadLongLog: false,
  log: { bytes: 1000, commands: 100 },
  entries: 100,
  unapplied: 0,
  sizes: { keys: 0, bytes: 0, historyBytes: 0 },
  stateBytes: 0,
  keysToPage: 0,
  snapshotBytes: 0,
  nextBytes: 0,
  fileBytes: 1000,
  disk: DISK,
};

type Case = [when: string, facts: Partial<Facts>, plan: object | null];

/** A log whose replay is estimated to take `ms`. */
const logOf = (ms: number, bytes = 1000) => ({ log: { bytes, commands: (ms * 1e6 - 3 * bytes) / 8000 } });
/** A state whose snapshot is estimated to load in `ms`. */
const stateOf = (ms: number) => ({ sizes: { keys: ms * 1000, bytes: 0, historyBytes: 0 } });

describe("early", () => {
  const large = { entries: 44_200 };

  test.each<Case>([
    ["the entries take over 8 MiB", large, HURRIED],
    ["they take less", { entries: 44_100 }, null],
    [
      "they take less than the state",
      {
        ...large,
        stateBytes: 9 * MIB,
        log: { bytes: 10 * MIB, commands: 1 },
        sizes: { keys: 1, bytes: 0, historyBytes: 0 },
      },
      null,
    ],
    ["the node is in a cluster", { ...large, isAlone: false }, THROTTLED],
    ["a log in memory takes 8 MiB", { disk: null, log: { bytes: 8 * MIB, commands: 1 } }, HURRIED],
    ["a log in memory is only slow", { disk: null, ...logOf(401) }, null],
    ["the replay takes over 400 ms", logOf(401), HURRIED],
    ["it takes less", logOf(399), null],
    ["it takes over 12 loads", { ...stateOf(50), ...logOf(601) }, HURRIED],
    ["it takes fewer", { ...stateOf(50), ...logOf(599) }, null],
    ["it takes over 24 loads in a cluster", { ...stateOf(50), ...logOf(1201), isAlone: false }, THROTTLED],
    ["it takes fewer in a cluster", { ...stateOf(50), ...logOf(1199), isAlone: false }, null],
    ["under a quarter is unapplied", { ...large, unapplied: 11_049 }, HURRIED],
    ["a quarter is unapplied", { ...large, unapplied: 11_050 }, null],
    ["the log is smaller than the snapshot", { ...large, snapshotBytes: 1001 }, null],
    ["the group is suspended", { ...large, isSuspended: true }, null],
    ["a snapshot is in progress", { ...large, isTakingSnapshot: true }, null],
    ["the log must stay", { ...large, keepsLog: true }, null],
    ["the disk is busy", { ...large, disk: { ...DISK, isBusy: true } }, null],
    ["the history does not fit", { ...large, disk: { ...DISK, fitsHistory: false } }, null],
    ["the state is large", { ...large, snapshotBytes: 1000, disk: { ...DISK, maxResidentBytes: 999 } }, null],
  ])("when %s", (_, facts, plan) => expect(RULES.early({ ...IDLE, ...facts })).toEqual(plan));
});

describe("replay", () => {
  const long = logOf(3000, 4 * MIB);
  const covering = { ...HURRIED, coversLog: true };

  test.each<Case>([
    ["the log has 4 MiB", { log: { bytes: 4 * MIB, commands: 1 } }, covering],
    ["it has less", { log: { bytes: 4 * MIB - 1, commands: 99_999 }, hadLongLog: true }, null],
    ["it has 100,000 commands", { log: { bytes: MIB, commands: 100_000 } }, covering],
    ["a snapshot loads faster", { ...long, ...stateOf(2999) }, covering],
    ["a snapshot loads slower", { ...long, ...stateOf(3001) }, null],
    ["the log was long whatever the estimates say", { ...long, ...stateOf(3001), hadLongLog: true }, covering],
    ["100,000 keys lack pages", { keysToPage: 100_000 }, covering],
    ["fewer do", { keysToPage: 99_999 }, null],
    ["the node is in a cluster", { ...long, isAlone: false }, { hurry: true, method: "plain", coversLog: false }],
    ["a snapshot is in progress", { isTakingSnapshot: true }, { hurry: true, method: "join" }],
    ["the group is suspended", { ...long, isSuspended: true }, null],
    ["the log must stay", { ...long, keepsLog: true }, null],
    ["the disk is short of space", { ...long, disk: { ...DISK, isOk: false } }, null],
    ["the history does not fit", { ...long, disk: { ...DISK, fitsHistory: false } }, null],
  ])("when %s", (_, facts, plan) => expect(RULES.replay({ ...IDLE, ...facts })).toEqual(plan));
});

describe("oversized", () => {
  test.each<Case>([
    ["the files are four times the next snapshot", { fileBytes: 40 * MIB, nextBytes: 10 * MIB }, THROTTLED],
    ["they are smaller", { fileBytes: 40 * MIB - 1, nextBytes: 10 * MIB }, null],
    ["it frees 4 MiB", { fileBytes: 5 * MIB, nextBytes: MIB }, THROTTLED],
    ["it frees less", { fileBytes: 5 * MIB - 1, nextBytes: MIB }, null],
  ])("when %s", (_, facts, plan) => expect(RULES.oversized({ ...IDLE, ...facts })).toEqual(plan));
});

describe("closing within 3 s", () => {
  test.each<Case>([
    ["the replay takes over 20 ms", logOf(21), HURRIED],
    ["it takes less", logOf(19), null],
    ["it is slower than a load", { ...stateOf(50), ...logOf(51) }, HURRIED],
    ["it is faster", { ...stateOf(50), ...logOf(49) }, null],
    ["the files are oversized", { fileBytes: 4 * MIB }, HURRIED],
    ["the snapshot is written in time", { ...stateOf(1500), fileBytes: 4 * MIB }, HURRIED],
    ["it is not", { ...stateOf(1501), fileBytes: 4 * MIB }, null],
    ["the history does not fit", { ...logOf(21), disk: { ...DISK, fitsHistory: false } }, null],
  ])("when %s", (_, facts, plan) => expect(RULES.closing({ ...IDLE, ...facts }, 3000)).toEqual(plan));
});
