import { readFileSync } from "node:fs";
import { compileFunction } from "node:vm";

import { transformSync } from "rolldown/utils";

import * as labs from "../../../tools/labs/index.js";
import { LAB_SIZES, type Subject } from "../../../tools/labs/subject.js";
import { RAFT } from "../../../tools/labs/subjects.js";

/** Replaces a piece of the student's Raft, which must occur exactly once. */
export type Edit = readonly [from: string, to: string];

// The path starts at the project's root, because the mutation command runs a compiled copy of this file.
const SOURCE = readFileSync("examples/minimal/raft.ts", "utf8").replaceAll(/^import .*/gm, "");

export function edited(edits: readonly Edit[]): string {
  return edits.reduce((source, [from, to]) => {
    const count = source.split(from).length - 1;
    if (count !== 1) throw new Error(`the minimal Raft has ${count} occurrences of: ${from}`);
    return source.replace(from, () => to);
  }, SOURCE);
}

/** Compiles a changed copy of the minimal Raft. */
export function compile(source: string): Subject["make"] {
  const { code, errors } = transformSync("raft.ts", source.replace("export function", "function"));
  if (errors.length > 0) throw new Error(errors[0]!.message);
  const load = compileFunction(`${code}\nreturn makeRaft;`, ["Channel", "makeService"]);
  return load(labs.Channel, labs.makeService) as Subject["make"];
}

export function studentOf(make: Subject["make"]): Subject {
  return { ...RAFT, name: "raft.ts", sizes: LAB_SIZES, make };
}

/** Pre-vote through the same RPC and the same reply as the real vote. `offset` is added to the term in its request. */
function preVote(offset: 0 | 1): string {
  return edited([
    ["this.electionAt) {\n        this.startElection();", "this.electionAt) {\n        this.startPreVote();"],
    [
      "  startElection(): void {",
      `  startPreVote(): void {
        this.resetTimer();
        const [term, round] = [this.currentTerm, this.electionAt];
        const args = { ...this.voteRequest(), term: term + ${offset}, isPreVote: true };
        let votes = 1;
        this.others.forEach(async (peer) => {
          const reply = await this.peers[peer].call("Raft.RequestVote", args);
          if (reply === null || this.isKilled) return;
          this.observeTerm(reply.term);
          if (this.currentTerm !== term || this.electionAt !== round || this.role === "leader") return;
          if (reply.voteGranted && this.isMajority(++votes)) this.startElection();
        });
      }
      startElection(): void {`,
    ],
    [
      "RequestVoteReply {\n    this.observeTerm(args.term);",
      `RequestVoteReply {
        if (args.isPreVote) return { term: this.currentTerm, voteGranted: args.term >= this.currentTerm && this.isUpToDate(args) };
        this.observeTerm(args.term);`,
    ],
  ]);
}

/** Renames the service, its RPCs and the fields that carry their outcomes. */
export function renamed(source: string): string {
  const names = { RequestVote: "Elect", AppendEntries: "Push", voteGranted: "yes", success: "ok", candidateId: "who" };
  const messages = Object.entries(names).reduce((text, [from, to]) => text.replaceAll(from, to), source);
  return messages.replaceAll("Raft.", "Peer.").replace('makeService("Raft"', 'makeService("Peer"');
}

/** Sends every request as `[method, args]` through one RPC, and every message as opaque bytes. */
export function oneRpc(make: Subject["make"]): Subject["make"] {
  return (options) => {
    const peers = options.peers.map((peer) => ({
      async call<Reply>(method: string, args: unknown) {
        const reply = await peer.call<[Uint8Array]>("Node.Step", [labs.encode([method.split(".")[1], args])]);
        return reply && (labs.decode(reply[0]) as Reply);
      },
    }));
    const raft = make({ ...options, peers });
    const { handlers } = raft.service;
    const Step = ([bytes]: [Uint8Array]) => {
      const [method, args] = labs.decode(bytes) as [string, unknown];
      return [labs.encode(handlers.get(method)!(args))];
    };
    return Object.assign(raft, { service: labs.makeService("Node", { Step }) });
  };
}

/** Passes one-way messages, as etcd does: a reply is a call of its own, and each call only gets an acknowledgement. */
export function oneWay(make: Subject["make"]): Subject["make"] {
  return (options) => {
    const { me, runtime } = options;
    const waiting = new Map<number, (reply: unknown) => void>();
    const post = (to: number, message: object) => void options.peers[to]!.call("Mail.Post", message);
    const peers = options.peers.map((_, to) => ({
      call: <Reply>(method: string, args: unknown) =>
        new Promise<Reply | null>((resolve) => {
          const id = runtime.random.int(0, 2 ** 40);
          waiting.set(id, resolve as (reply: unknown) => void);
          post(to, { id, from: me, method: method.split(".")[1], args });
        }),
    }));
    const raft = make({ ...options, peers });
    const { handlers } = raft.service;
    const Post = ({ id, from, method, args }: { id: number; from: number; method?: string; args: unknown }) => {
      if (method === undefined) {
        waiting.get(id)?.(args);
      } else {
        post(from, { id, args: handlers.get(method)!(args) });
      }
      return { ok: true };
    };
    return Object.assign(raft, { service: labs.makeService("Mail", { Post }) });
  };
}

const TIMER_DRIVEN: readonly Edit[] = [
  ["this.requestVote(args),", "this.runtime.clock.sleep(2).then(() => this.requestVote(args)),"],
  ["this.appendEntries(args),", "this.runtime.clock.sleep(2).then(() => this.appendEntries(args)),"],
  ["    while (this.lastApplied < this.commitIndex) {", "} apply() { while (this.lastApplied < this.commitIndex) {"],
  ["await clock.sleep(20);", "this.apply(); await clock.sleep(20);"],
  [
    "for (const peer of this.others) void this.replicate(peer);",
    `const busy = (this.busy ??= new Set());
    for (const peer of this.others.filter((each) => !busy.has(each))) {
      busy.add(peer);
      const timeout = this.runtime.clock.sleep(150);
      void Promise.race([this.replicate(peer), timeout]).then(() => busy.delete(peer));
    }`,
  ],
];

/** Sends the stored snapshot on applyCh at a restart, which the course allows. */
export const SNAPSHOT_AT_START: Edit = [
  "    void this.ticker();",
  `const snapshot = persister.readSnapshot();
  if (snapshot) this.applyCh.send({ type: "snapshot", index: this.base, term: this.termAt(this.base), snapshot });
  void this.ticker();`,
];

/** Correct solutions of different shapes, none of which may be accused of anything. */
export const CORRECT: Readonly<Record<string, () => Subject>> = {
  "Figure 2's names": () => studentOf(compile(SOURCE)),
  "other names": () => studentOf(compile(renamed(SOURCE))),
  "pre-vote for the next term": () => studentOf(compile(preVote(1))),
  "pre-vote in the current term": () => studentOf(compile(preVote(0))),
  "one RPC with opaque messages": () => studentOf(oneRpc(compile(SOURCE))),
  "one-way messages": () => studentOf(oneWay(compile(SOURCE))),
  "votes counted on a timer": () =>
    studentOf(
      compile(
        edited([
          ["this.isMajority(++votes)) this.becomeLeader();", "this.isMajority(++votes)) this.wonTerm = args.term;"],
          [
            "    while (!this.isKilled) {",
            `while (!this.isKilled) {
              if (this.role === "candidate" && this.wonTerm === this.currentTerm) this.becomeLeader();`,
          ],
        ]),
      ),
    ),
  "timers in handlers and applier, one call in flight": () => studentOf(compile(edited(TIMER_DRIVEN))),
  "the shipped Raft": () => RAFT,
};
