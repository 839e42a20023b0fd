import { expect, test } from "vitest";

import { lastApplied } from "../../../tools/visualizer/page/panels/applied.js";
import { roleName } from "../../../tools/visualizer/page/format.js";
import { classOf, fieldOf } from "../../../tools/visualizer/page/message-text.js";
import { Run } from "../../../tools/visualizer/page/run.js";
import { States } from "../../../tools/visualizer/page/state.js";
import { makeService, type RaftOptions } from "../../../tools/labs/index.js";
import type { Lab } from "../../../tools/labs/lab.js";
import { recordOf } from "../../../tools/labs/reports/recording.js";
import { runTest } from "../../../tools/labs/run.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import type { Subject } from "../../../tools/labs/subject.js";
import { RAFT } from "../../../tools/labs/subjects.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { makeRaft } from "../../../examples/minimal/raft.js";
import { SEED } from "../../harness/runner/depth.js";
import { studentOf } from "./student-variants.js";

async function pageOf(title: string, subject: Subject) {
  const labTest = [...SUITES["2A"].tests, ...SUITES["2C"].tests].find((each) => each.title.startsWith(title))!;
  let lab!: Lab;
  await runTest(labTest, subject, { seed: SEED, time: "virtual", realLimitMs: 60_000, onLab: (its) => (lab = its) });
  const run = new Run(recordOf(lab.journal!, { title, seed: SEED, replay: "", text: "" }));
  return { run, states: new States(run) };
}

test("a pre-vote is not shown as a vote", async () => {
  const { run, states } = await pageOf("multiple elections", RAFT);
  const requests = run.messages.filter((message) => message.request === null && classOf(run, message) === "vote");
  const shown = requests.map((message) => {
    const { role } = states.at(message.sent)[message.from]!;
    return `${fieldOf(message, "preVote") === true ? "pre-vote" : "vote"} of a ${roleName(role)}`;
  });
  expect(shown).toContain("pre-vote of a follower");
  expect(shown).not.toContain("vote of a follower");
  for (const event of run.marks.election) expect(states.at(event)[run.a[event]!]!.votes).toHaveLength(4);
});

test("the page has each partition as a fault, and what was applied without drawing it as a log", async () => {
  const { run, states } = await pageOf("basic persistence", studentOf(makeRaft));
  expect(run.faults.map(({ text, servers }) => [text, servers])).toContainEqual([
    expect.stringMatching(/^network cut: S\d.* \| S\d/),
    [expect.any(Number)],
  ]);
  expect(run.record).toMatchObject({ isFromOutside: true, entries: [], outcome: { hints: [] } });
  const last = states.at(run.length - 1).map(({ applied }) => applied);
  expect(Math.max(...last)).toBe(6);
  expect(lastApplied(run, run.length - 1).map((events) => run.b[events.at(-1)!] ?? 0)).toEqual(last);
});

interface Vote {
  term: number;
  voteGranted: boolean;
}

interface Internals {
  role: string;
  currentTerm: number;
  votedFor: number | null;
  service: unknown;
  requestVote(args: unknown): Vote;
  appendEntries(args: unknown): unknown;
}

/** The ways in which a student might encode the reply to a vote request. */
const REPLIES: Record<string, [encode: (vote: Vote) => unknown, decode: (reply: never) => Vote]> = {
  "the paper's names": [(vote) => vote, (reply) => reply],
  "a flag that means no": [
    ({ term, voteGranted }) => ({ epoch: term, denied: !voteGranted }),
    ({ epoch, denied }: { epoch: number; denied: boolean }) => ({ term: epoch, voteGranted: !denied }),
  ],
  "an array with a word": [
    ({ term, voteGranted }) => [term, voteGranted ? "aye" : "nay"],
    ([term, word]: [number, string]) => ({ term, voteGranted: word === "aye" }),
  ],
};

/**
 * Runs a test on a Raft with its own message names. Returns the page's data, and the sender's private state at each
 * call.
 */
async function play(title: string, [encode, decode]: (typeof REPLIES)[string]) {
  const truth: { role: string; term: number; votedFor: number; isVote: boolean }[] = [];
  const make = (options: RaftOptions) => {
    const peers = options.peers.map((end) => ({
      call: async (method: string, args: unknown): Promise<never> => {
        const isVote = method === "Raft.RequestVote";
        truth.push({ role: raft.role, term: raft.currentTerm, votedFor: raft.votedFor ?? -1, isVote });
        const reply = await end.call(isVote ? "Peer.Canvass" : "Peer.Push", args);
        return (isVote && reply !== null ? decode(reply as never) : reply) as never;
      },
    }));
    const raft = makeRaft({ ...options, peers }) as unknown as Internals;
    raft.service = makeService("Peer", {
      Canvass: (args: unknown) => encode(raft.requestVote(args)),
      Push: (args: unknown) => raft.appendEntries(args),
    });
    return raft;
  };
  return { ...(await pageOf(title, subjectOf({ makeRaft: make }, "raft.ts", "2A"))), truth };
}

test.each([
  ...Object.keys(REPLIES).map((names) => ["multiple elections", names]),
  ["more persistence", "the paper's names"],
])("the page shows the true roles and votes in %s, with %s", { tags: "slow" }, async (title, names) => {
  const { run, states, truth } = await play(title, REPLIES[names]!);
  const requests = run.messages.filter(({ request }) => request === null);
  const shown = requests.map((message) => {
    const { role, term, votedFor } = states.at(message.sent)[message.from]!;
    expect(classOf(run, message)).not.toBe("client");
    return { role: roleName(role), term, votedFor, isVote: classOf(run, message) === "vote" };
  });
  expect(shown).toEqual(truth);
  expect(shown.map(({ role }) => role)).toContain("candidate");

  // Each leader has exactly a majority when it wins, and each of its voters was shown voting for it in that term.
  expect(run.marks.election.length).toBeGreaterThan(2);
  const cast = new Set<string>();
  for (let event = 0; event < run.length; event++) {
    const servers = states.at(event);
    for (const [voter, { term, votedFor }] of servers.entries()) cast.add(`${voter} for ${votedFor} in ${term}`);
    if (!run.marks.election.includes(event)) continue;
    const winner = run.a[event]!;
    const { votes, term } = servers[winner]!;
    expect(votes).toHaveLength(Math.floor(servers.length / 2) + 1);
    for (const voter of votes) expect(cast).toContain(`${voter} for ${winner} in ${term}`);
  }

  // A leader's peers follow it once they have answered it in its term, even if they were its rivals.
  for (const { from, to, sent } of run.messages.filter(
    (each) => each.request !== null && classOf(run, each) !== "vote",
  )) {
    const servers = states.at(sent);
    if (roleName(servers[to]!.role) !== "leader" || servers[to]!.term !== servers[from]!.term) continue;
    expect(servers[from]).toMatchObject({ role: 0, leader: to, votes: [] });
  }
});
