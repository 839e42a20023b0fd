// @module-tag slow

import { beforeAll, describe, expect, test } from "vitest";

import { recordPlan } from "../../../tools/visualizer/index.js";
import { chainOf } from "../../../tools/visualizer/page/causal.js";
import { Run } from "../../../tools/visualizer/page/run.js";
import { eventText } from "../../../tools/visualizer/page/event-text.js";
import { classOf, messageGist, messageParts } from "../../../tools/visualizer/page/message-text.js";
import { EventKind, MESSAGE_KINDS } from "../../../sim/internal.js";
import { generatePlan } from "../../../tools/sweep/index.js";
import { storedSeed } from "../../harness/runner/depth.js";

/** The last one has an answer with nothing to learn in it, which is rare. */
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8, 38].map(storedSeed);

const runs: Run[] = [];

beforeAll(async () => {
  for (const seed of SEEDS) runs.push(new Run((await recordPlan(generatePlan(seed, "paxos"))).record));
});

const PAXOS_KINDS = MESSAGE_KINDS.filter((name) => /^(Prepare|Accept|Learn|TakeOver)/.test(name));

/** How the story may tell of a message; of each form one comes up at least. */
const FORMS: Readonly<Record<string, readonly RegExp[]>> = {
  Prepare: [/^Prepare ballot \d+\.\d, from instance \d+$/, /^probe ballot \d+\.\d, from instance \d+$/],
  "Prepare reply": [
    /^(Prepare|probe) reply: granted, ballot (0|\d+\.\d)$/,
    /^Prepare reply: granted, with \d+ votes?( and more)?, ballot \d+\.\d$/,
    /^(Prepare|probe) reply: refused, ballot (0|\d+\.\d)$/,
  ],
  Accept: [/^Accept \d+(–\d+)? ballot \d+\.\d, commit \d+$/, /^heartbeat ballot \d+\.\d, commit \d+$/],
  "Accept reply": [
    /^Accept reply: votes for \d+(–\d+)?$/,
    /^heartbeat reply: ballot \d+\.\d$/,
    /^(Accept|heartbeat) reply: refused, ballot \d+\.\d$/,
  ],
  Learn: [/^Learn from \d+$/],
  "Learn reply": [
    /^Learn reply: \d+(–\d+)?, commit \d+$/,
    /^Learn reply: snapshot to \d+, \d+ bytes$/,
    /^Learn reply: nothing, commit \d+$/,
  ],
  TakeOver: [/^TakeOver$/],
  "TakeOver reply": [/^TakeOver reply$/],
};

describe("runs of Multi-Paxos", () => {
  test("their messages are described in the protocol's terms, in each form at least once", () => {
    const seen = new Map<RegExp, number>();
    for (const run of runs) {
      for (const message of run.messages) {
        const name = MESSAGE_KINDS[message.kind] as string;
        // A call that fails has no reply in the protocol's terms, so the page shows its error.
        if (name === "other reply") expect(messageGist(run, message)).toMatch(/{error: .* must learn instance \d+/);
        expect(name).not.toBe("other");
        if (!PAXOS_KINDS.some((kind) => kind === name)) continue;
        const gist = messageGist(run, message);
        const form = FORMS[name]?.find((each) => each.test(gist));
        expect(form, gist).toBeDefined();
        if (form !== undefined) seen.set(form, (seen.get(form) ?? 0) + 1);
      }
    }
    const missing = Object.values(FORMS).flatMap((forms) => forms.filter((form) => !seen.has(form)));
    expect(missing.map(String)).toEqual([]);
  });

  test("every field of every message is shown with its name and value", () => {
    for (const run of runs) {
      for (const message of run.messages) {
        const name = MESSAGE_KINDS[message.kind] as string;
        const parts = messageParts(run, message);
        expect(parts.length, name).toBe(message.content.length);
        for (const [part, value] of parts) expect(`${part}: ${value}`).not.toMatch(/undefined|NaN|object/);
      }
      for (let event = 0; event < run.length; event++) expect(eventText(run, event)).not.toMatch(/undefined|NaN|^$/);
    }
  });

  test("a promise shows the votes that it reports", () => {
    const all = runs.flatMap((run) =>
      run.messages.flatMap((message) => {
        return MESSAGE_KINDS[message.kind] === "Prepare reply" ? messageParts(run, message) : [];
      }),
    );
    const votes = all.filter(([name, value]) => name === "votes" && value !== "none").map(([, value]) => value);
    expect(votes.length).toBeGreaterThan(0);
    for (const lines of votes) {
      for (const line of lines.split("\n")) expect(line).toMatch(/^\d+·t\d+\.\d in ballot \d+\.\d \S/);
    }
  });

  test("messages are colour-coded like those of Raft", () => {
    const classes = new Map<string, Set<string>>();
    for (const run of runs) {
      for (const message of run.messages) {
        const name = MESSAGE_KINDS[message.kind] as string;
        classes.set(name, (classes.get(name) ?? new Set()).add(classOf(run, message)));
      }
    }
    const sorted = (name: string): string[] => [...(classes.get(name) ?? [])].toSorted();
    expect(sorted("Prepare")).toEqual(["vote"]);
    expect(sorted("Prepare reply")).toEqual(["vote"]);
    expect(sorted("Accept")).toEqual(["append", "heartbeat"]);
    expect(sorted("Accept reply")).toEqual(["append", "heartbeat"]);
    expect(sorted("Learn")).toEqual(["append"]);
    expect(sorted("Learn reply")).toEqual(["append", "snapshot"]);
    expect(sorted("TakeOver")).toEqual(["vote"]);
    expect(sorted("Request")).toEqual(["client"]);
  });

  test("a read is confirmed by a round of the leader's messages", () => {
    const reads = runs.flatMap((run) =>
      run.operations
        .filter(({ name, outcome }) => name === "get" && outcome === "ok")
        .map((read) => chainOf(run, read).links.filter(({ stage }) => stage === "confirm").length),
    );
    expect(reads.length).toBeGreaterThan(10);
    // Those that a lease answers, or a round that was in flight for others, have none of their own.
    expect(reads.filter((count) => count > 0).length).toBeGreaterThan(reads.length / 4);
  });

  test("elections can be jumped to", () => {
    for (const run of runs) {
      expect(run.marks.election.length).toBeGreaterThan(0);
      for (const event of run.marks.election) expect([EventKind.step, EventKind.start]).toContain(run.kind[event]);
    }
  });
});
