import { expect } from "vitest";

import { messageGist } from "../../tools/visualizer/page/message-text.js";
import type { Message, Run } from "../../tools/visualizer/page/run.js";
import { entryLabel, messageLabel } from "../../tools/visualizer/page/stage/labels.js";
import { standingOf, States, type ServerState } from "../../tools/visualizer/page/state.js";

const FOLLOWER = 0;
const CANDIDATE = 2;
const LEADER = 3;

/** The contents of the screen at one step. */
export class Picture {
  readonly run: Run;
  readonly event: number;
  readonly servers: readonly ServerState[];

  constructor(run: Run, event: number) {
    this.run = run;
    this.event = event;
    this.servers = new States(run).at(event);
  }

  get roles(): number[] {
    return this.servers.map(({ role }) => role);
  }

  get standings(): string[] {
    return this.servers.map((_, server) => standingOf(this.servers, server));
  }

  /** The owner in the map, and then the shard's state in each group. */
  get shards(): (string | null)[] {
    return this.servers.map(({ shard }) => shard && `${shard.state} at ${shard.epoch}`);
  }

  /** The writes that client 0 has sent so far, each with its receiver, and the label of the reply if one was sent. */
  get writes(): string[] {
    const { run } = this;
    const sent = run.messages.filter((each) => each.from === -1 && each.sent <= this.event);
    return sent.flatMap((message) => {
      const label = messageLabel(run, message);
      const reply = run.messages[message.reply ?? -1];
      const outcome = reply === undefined || reply.sent > this.event ? "" : `: ${messageLabel(run, reply)}`;
      return label.startsWith("x+") ? [`${label} to S${message.to}${outcome}`] : [];
    });
  }

  /** The terms of each server's log. */
  get terms(): number[][] {
    return this.servers.map(({ log }) => log.map((entry) => this.run.entryTerm(entry)));
  }

  /** By server; undefined where it has none. */
  valuesOf(key: string): (string | undefined)[] {
    return this.servers.map(({ store }) => {
      return [...store].find(([text]) => this.run.text(text) === key)?.[1].value;
    });
  }

  /** Servers with an entry that begins so. */
  holding(entry: string): number[] {
    const isIt = (number: number): boolean => this.run.entryText(number).startsWith(entry);
    return this.servers.flatMap(({ log }, server) => (log.some(isIt) ? [server] : []));
  }

  /** Messages that have left and not arrived, in words: "S0→S1 AppendEntries 6 ..." */
  get inFlight(): string[] {
    const isThere = ({ sent, ends }: Message): boolean => sent <= this.event && (ends[0] ?? Infinity) > this.event;
    const name = (actor: number): string => (actor < 0 ? `c${-1 - actor}` : `S${actor}`);
    return this.run.messages
      .filter(isThere)
      .map((message) => `${name(message.from)}→${name(message.to)} ${messageGist(this.run, message)}`);
  }
}

/** By lesson and step: whether the caption tells the truth, looked up past the lesson's own sentences. */
export const CAPTIONS: Readonly<Record<string, readonly ((picture: Picture) => void)[]>> = {
  "first-election": [
    ({ servers }) =>
      expect(servers.map(({ isUp, role, term }) => [isUp, role, term].join())).toEqual(Array(3).fill("true,0,0")),
    (picture) => {
      expect(picture.roles).toEqual([CANDIDATE, FOLLOWER, FOLLOWER]);
      expect(picture.servers[0]).toMatchObject({ term: 1, votedFor: 0, votes: [0] });
      expect(picture.inFlight).toEqual([
        expect.stringMatching(/^S0→S1 RequestVote/),
        expect.stringMatching(/^S0→S2 RequestVote/),
      ]);
    },
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 1, votes: [0, 1] });
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S2→S0 RequestVote reply: granted/));
    },
    ({ servers }) => expect(servers.map(({ leader }) => leader)).toEqual([0, 0, 0]),
  ],
  "split-vote": [
    ({ servers }) =>
      expect(servers.map(({ role, term, votedFor }) => [role, term, votedFor])).toEqual(
        [0, 1, 2].map((me) => [CANDIDATE, 1, me]),
      ),
    ({ servers }) =>
      expect(servers.map(({ role, term, votedFor }) => [role, term, votedFor])).toEqual(
        [0, 1, 2].map((me) => [FOLLOWER, 1, me]),
      ),
    ({ servers }) =>
      expect(servers.map(({ role, term }) => [role, term])).toEqual([
        [FOLLOWER, 1],
        [CANDIDATE, 2],
        [FOLLOWER, 1],
      ]),
    ({ servers }) =>
      expect(servers.map(({ role, term, votedFor }) => [role, term, votedFor])).toEqual([
        [FOLLOWER, 2, 1],
        [LEADER, 2, 1],
        [FOLLOWER, 2, 1],
      ]),
  ],
  write: [
    (picture) => {
      expect(picture.roles).toEqual([LEADER, FOLLOWER, FOLLOWER]);
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^c0→S0 put x "2"/));
    },
    (picture) => {
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
      expect(picture.holding('put x "2"')).toEqual([0]);
      expect(picture.inFlight.filter((text) => text.includes("AppendEntries 6"))).toHaveLength(2);
    },
    (picture) => {
      expect(picture.valuesOf("x")).toEqual(["2", "1", "1"]);
      // S0 has not waited for S2, and its answer to the client is in flight.
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S2→S0 AppendEntries reply/));
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S0→c0 Request reply/));
    },
    (picture) => {
      expect(
        picture.run.operations.filter(({ returned }) => returned !== null && returned <= picture.event),
      ).toHaveLength(2);
      expect(picture.valuesOf("x")).toEqual(["2", "1", "1"]);
    },
    (picture) => expect(picture.valuesOf("x")).toEqual(["2", "2", "2"]),
  ],
  "cut-off-leader": [
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 1 });
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
    },
    (picture) => {
      expect(picture.holding('put x "2"')).toEqual([0]);
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
    },
    ({ servers }) =>
      expect(servers.map(({ role, term }) => [role, term])).toEqual([
        [LEADER, 1],
        [LEADER, 2],
        [FOLLOWER, 2],
      ]),
    (picture) => {
      expect(picture.roles).toEqual([LEADER, LEADER, FOLLOWER]);
      expect(picture.holding('put x "2"')).toEqual([0]);
      expect(picture.holding('put x "3"')).toEqual([1, 2]);
      expect(picture.valuesOf("x")[1]).toBe("3");
      const [unknown, answered] = picture.run.operations.slice(-3);
      expect([unknown?.outcome, answered?.outcome]).toEqual(["unknown", "ok"]);
    },
    (picture) => {
      expect(picture.roles).toEqual([FOLLOWER, LEADER, FOLLOWER]);
      expect(picture.holding('put x "2"')).toEqual([]);
      expect(picture.terms[0]).toEqual(picture.terms[1]);
    },
  ],
  // The logs of the paper's figure 8, S1 to S5 there being S0 to S4 here.
  "figure-8": [
    (picture) => {
      expect(picture.terms).toEqual([[1, 2], [1, 2], [1], [1], [1]]);
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 2 });
    },
    (picture) => {
      expect(picture.terms).toEqual([[1, 2], [1, 2], [1], [1], [1, 3]]);
      expect(picture.servers[0]?.isUp).toBe(false);
      expect(picture.servers[4]).toMatchObject({ role: LEADER, term: 3 });
    },
    (picture) => {
      expect(picture.terms).toEqual([[1, 2, 4], [1, 2, 4], [1, 2], [1], [1, 3]]);
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 4 });
      expect(picture.servers[4]?.isUp).toBe(false);
      for (const { commit } of picture.servers) expect(commit).toBeLessThan(2);
      // S0 knows: the last answer that it needs to count a majority has come.
      const { from, to } = picture.run.messageOf(picture.event) as Message;
      expect([from, to, messageGist(picture.run, picture.run.messageOf(picture.event) as Message)]).toEqual([
        2,
        0,
        "AppendEntries reply: matches to 2",
      ]);
    },
    (picture) => {
      expect(picture.terms.slice(1)).toEqual([
        [1, 3],
        [1, 3],
        [1, 3],
        [1, 3, 5],
      ]);
      expect(picture.servers[4]).toMatchObject({ role: LEADER, term: 5, votes: [4, 2, 3] });
    },
  ],
  snapshot: [
    (picture) => expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]),
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ log: [], snapshotIndex: 8 });
      expect(picture.servers[2]?.lastIndex).toBe(5);
      expect([picture.valuesOf("x"), picture.valuesOf("y")]).toEqual([
        ["3", "3", "1"],
        ["5", "5", undefined],
      ]);
    },
    (picture) => {
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S0→S2 InstallSnapshot to 8/));
      expect(picture.valuesOf("x")[2]).toBe("1");
    },
    (picture) => {
      expect([picture.valuesOf("x")[2], picture.valuesOf("y")[2]]).toEqual(["3", "5"]);
      expect(picture.servers[2]).toMatchObject({ log: [], snapshotIndex: 8 });
    },
  ],
  "lost-reply": [
    (picture) => {
      expect(picture.valuesOf("x")[0]).toBe("ab");
      expect(picture.run.messageOf(picture.event)).toMatchObject({ from: 0, to: -1, isLost: true });
      expect(picture.run.operations[1]?.returned).toBeGreaterThan(picture.event);
    },
    (picture) => {
      const appends = picture.servers[0]?.log.map((entry) => picture.run.entryText(entry)).slice(-2);
      expect(appends?.[0]).toMatch(/^append x "b"/);
      expect(appends?.[1]).toBe(appends?.[0]);
      expect(picture.valuesOf("x")[0]).toBe("ab");
    },
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ applied: 7, lastIndex: 7 });
      expect(picture.valuesOf("x")[0]).toBe("ab");
      expect(picture.run.operations[1]).toMatchObject({ outcome: "ok" });
    },
  ],
  "moving-shard": [
    (picture) => {
      expect(picture.shards).toEqual(["owner S1 at 1", "serving at 1", null]);
      expect(picture.valuesOf("x")).toEqual([undefined, "ab", undefined]);
      expect(picture.run.messageOf(picture.event)).toMatchObject({ from: 1, to: -1, isLost: true });
    },
    (picture) => {
      expect(picture.shards).toEqual(["owner S1 at 1", "frozen at 1", "arriving at 2"]);
      expect(picture.writes.slice(0, 2)).toEqual(["x+b to S1: done", "x+b to S1"]);
      const log = picture.servers[1]!.log.map((entry) => entryLabel(picture.run.entryText(entry)).label);
      expect(log.slice(-3)).toEqual(["x+b", "join", "freeze"]);
    },
    (picture) => {
      expect(picture.shards).toEqual(["owner S2 at 2", "frozen at 1", "serving at 2"]);
      expect(picture.valuesOf("x")).toEqual([undefined, "ab", "ab"]);
      expect(picture.run.operations[1]?.returned).toBeGreaterThan(picture.event);
    },
    (picture) => {
      expect(picture.shards).toEqual(["owner S2 at 2", "gone at 1", "serving at 2"]);
      expect(picture.valuesOf("x")).toEqual([undefined, undefined, "ab"]);
      expect(picture.writes.at(-1)).toBe("x+b to S1: done");
      // The repeated reply is the first one, with the revision of the first write.
      const replies = picture.run.messages.filter(
        ({ from, to, sent }) => from === 1 && to === -1 && sent <= picture.event,
      );
      const gists = replies.slice(-2).map((reply) => messageGist(picture.run, reply));
      expect(gists).toEqual(Array(2).fill("Request reply: revision 2"));
    },
    (picture) => {
      expect(picture.writes.at(-1)).toBe("x+c to S1: moved");
      expect(picture.valuesOf("x")[2]).toBe("ab");
    },
    (picture) => {
      expect(picture.writes.filter((write) => write.includes("S2"))).toEqual(["x+c to S2: done"]);
      expect(picture.valuesOf("x")).toEqual([undefined, undefined, "abc"]);
      expect(picture.run.operations.at(-1)).toMatchObject({ name: "read", answer: expect.stringContaining('"abc"') });
    },
  ],
  "one-at-a-time": [
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ role: LEADER, voters: [0, 1, 2], learners: [3, 4] });
      expect(picture.standings).toEqual(["voter", "voter", "voter", "learner", "learner"]);
    },
    (picture) => expect(picture.servers.map(({ voters }) => voters?.length)).toEqual([4, 3, 3, 4, 4]),
    (picture) => {
      expect(picture.holding('put x "2"')).toEqual([0, 3, 4]);
      expect(picture.holding("voters S0 S1 S2 S3, learners S4")).toEqual([0, 3, 4]);
      expect(picture.servers[0]!.commit).toBe(picture.servers[0]!.lastIndex - 2);
    },
    (picture) => {
      expect(picture.roles).toEqual([LEADER, FOLLOWER, LEADER, FOLLOWER, FOLLOWER]);
      expect(picture.servers[2]).toMatchObject({ term: 2, voters: [0, 1, 2] });
      expect(picture.valuesOf("x").slice(0, 3)).toEqual(["1", expect.any(String), "3"]);
    },
    (picture) => {
      expect(picture.standings).toEqual(Array(5).fill("voter"));
      expect(picture.holding('put x "2"')).toEqual([]);
      expect(picture.holding("voters S0 S1 S2 S3, learners S4")).toHaveLength(5);
    },
  ],
  "two-proposers": [
    (picture) => {
      expect(picture.holding('put x "2"')).toEqual([0, 1]);
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
      expect(picture.run.messageOf(picture.event)).toMatchObject({ from: 1, to: 0, isLost: true });
    },
    (picture) => {
      expect(picture.servers[2]).toMatchObject({ role: CANDIDATE, term: 200_002 });
      expect(picture.servers[1]).toMatchObject({ term: 100_000 });
      expect(picture.holding('put x "2"')).toEqual([0, 1]);
    },
    (picture) => {
      expect(picture.servers[2]).toMatchObject({ role: LEADER, term: 200_002 });
      expect(picture.valuesOf("x")).toEqual(["1", "1", "2"]);
    },
    (picture) => {
      expect(picture.roles).toEqual([FOLLOWER, FOLLOWER, LEADER]);
      expect(picture.valuesOf("x")).toEqual(["2", "2", "2"]);
      const refusals = picture.run.messages.filter((message) => {
        return message.sent < picture.event && messageGist(picture.run, message).startsWith("Accept reply: refused");
      });
      expect(refusals.length).toBeGreaterThan(0);
    },
  ],
};
