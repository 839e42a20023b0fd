import type { Edit, Mutant } from "./mutant.js";

// Bugs in the leader's optimizations: deferred replication, and requests that share a log entry or a read barrier.

const CORE = "consensus/core/server-core.ts";
const REST = "consensus/core/deferred-replication.ts";
const LANE = "service/client/batcher.ts";
const BUNDLER = "service/server/proposal-batcher.ts";

const caughtBy =
  (script: string) =>
  (name: string, bug: string, ...edits: readonly Edit[]): Mutant => ({ name, bug, edits, scripts: [script] });
const ofRests = caughtBy("test/raft/deferred-replication.test.ts");
const ofPatience = caughtBy("test/kvraft/clerk-timeouts.test.ts");
const ofClerks = caughtBy("test/kvraft/clerks.test.ts");
const ofTurns = caughtBy("test/kvraft/batching.test.ts");

export const sharingMutants: readonly Mutant[] = [
  ofTurns("watchers-before-the-writer", "the reply to a write waits behind the replies to all watchers that it wakes", [
    "service/server/queries.ts",
    "this.#tickEnded().then(",
    "Promise.resolve().then(",
  ]),
  ofClerks("backlogs-share-one-lane", "the backlogs of many clients are sent at 8 KB per round trip", [
    LANE,
    "this.options.spread(queued);",
    "",
  ]),
  ofClerks("last-call-left-behind", "the call that fills a batch waits for a second round trip", [
    LANE,
    "isShared && bytes >= SHARED_BYTES",
    "isShared && bytes + call.bytes > SHARED_BYTES",
  ]),
  ofClerks("client-moves-in-part", "a client changes its session while some of its writes wait for a read", [
    "service/client/client.ts",
    "count < this.#commands || ",
    "",
  ]),
  ofClerks("client-moves-in-doubt", "a backlog leaves the session in which its client gave up a write", [
    "service/client/client.ts",
    " || this.#newestInDoubt > 0",
    "",
  ]),
  ofClerks("calls-of-a-turn-scatter", "the calls of one tick are sent in several requests", [
    "service/client/batcher-pool.ts",
    "if (!batcher.isIdle) return batcher;",
    "if (!batcher.isIdle) continue;",
  ]),
  ofPatience("client-waits-for-its-own-session", "a client asks for a second session while its first one is idle", [
    "service/client/batcher-pool.ts",
    "idle.needsSession && !batcher.needsSession",
    "false",
  ]),
  ofPatience("quiet-watch-warns", "a watch without changes is reported as a call without a reply", [
    LANE,
    "this.isLongPoll ? LONG_POLL_TIMEOUT_MS : WAITING_MS",
    "WAITING_MS",
  ]),
  ofPatience("quiet-watch-learns-patience", "a watch takes the silence of a healthy server for a slow link", [
    LANE,
    "this.isLongPoll && rttMs < LONG_POLL_TIMEOUT_MS",
    "false",
  ]),
  ofPatience(
    "watch-does-not-back-off",
    "a watch repeats its long poll every five seconds over a slow link, without backoff",
    [LANE, "Math.min(timeoutMs * 2,", "Math.min(this.#attemptTimeoutMs * 2,"],
  ),
  caughtBy("test/service/route.test.ts")(
    "hint-of-a-stranger-ignored",
    "a new client ignores the leader hint and tries every server first",
    ["service/client/route.ts", "this.#positionOf(hint)", "this.#serverAt.indexOf(hint)"],
  ),
  caughtBy("test/service/route.test.ts")(
    "winner-asked-last",
    "a client that has tried a candidate tries all other servers before it returns there",
    ["service/client/route.ts", "this.#undecided[this.target] = this.#round;", ""],
  ),
  ofPatience("calls-gather-behind-a-farewell", "calls queue up in a batcher that is ending its session", [
    LANE,
    "    if (this.#inFlight !== null) return true;\n",
    "",
  ]),
  ofPatience("quiet-watch-leaves-the-leader", "a quiet watch turns its client away from the leader", [
    LANE,
    "LONG_POLL_TIMEOUT_MS = 5000",
    "LONG_POLL_TIMEOUT_MS = 0",
  ]),
  ofPatience("watch-stays-with-a-frozen-leader", "a watch waits at a leader that its client has left", [
    "service/client/copy.ts",
    "this.#sender.giveUp();",
    "return;",
  ]),
  ofPatience("slow-answer-lowers-patience", "duplicates of large replies fill a slow link", [
    LANE,
    "Math.max(MAX_ADAPTED_TIMEOUT_MS, this.#attemptTimeoutMs)",
    "MAX_ADAPTED_TIMEOUT_MS",
  ]),
  caughtBy("test/kvraft/server.test.ts")(
    "former-leader-keeps-registrations",
    "a former leader lets every copy of a registration wait",
    ["service/server/server.ts", "this.#refuseUnlessLeader() ?? this.#register(token)", "this.#register(token)"],
  ),
  ofRests("rest-has-no-timer", "replication to a follower is deferred until the next heartbeat", [
    CORE,
    "state.heartbeatAt, state.nextBatchAt,",
    "state.heartbeatAt,",
  ]),
  ofRests("needed-follower-rests-on", "a follower stays deferred although every write waits for it", [
    CORE,
    "    else if (follower.deferred !== null) this.#resume(follower);\n",
    "",
  ]),
  ofRests("rest-ignores-the-leaders-disk", "a follower is deferred although the leader's disk has stalled", [
    REST,
    "without(leader.durableIndex,",
    "without(leader.log.lastIndex,",
  ]),
  ofRests("rest-ignores-reads", "the only follower that confirms reads is deferred", [
    REST,
    ">= follower.readContext",
    ">= 0",
  ]),
  ofRests("read-rests-the-fast-disk", "a follower that reads did not need gets its entries late", [
    CORE,
    '?? "reads"',
    '?? "everything"',
  ]),
  ofRests("rest-costs-a-snapshot", "entries that a deferred follower lacks are compacted", [
    CORE,
    "    this.#sendBatches();\n    const { term }",
    "    const { term }",
  ]),
  ofRests("successor-rests", "a leadership transfer waits for the target's deferred batch", [
    CORE,
    "    this.#sendBatches();\n    this.#continueTransfer",
    "    this.#continueTransfer",
  ]),
  ofRests("rest-slows-elections", "only the timer of the follower that was not deferred starts an election", [
    "raft/core/deferred-replication.ts",
    "followerBatchMs === 0",
    "followerBatchMs >= 0",
  ]),
  ofRests("far-followers-rest", "replication is deferred on high-latency links", [
    REST,
    "NEAR_FRACTION = 1 / 4",
    "NEAR_FRACTION = 100",
  ]),
  ofTurns("bundle-shares-one-answer", "all requests of a proposal batch get the result of the first", [
    BUNDLER,
    "results?.[i]",
    "results?.[0]",
  ]),
  ofTurns("bundle-refused-as-a-whole", "a request is refused because its neighbour is too large", [
    BUNDLER,
    "refusal?.[0] === Status.refused",
    "false",
  ]),
  ofTurns("read-joins-a-running-barrier", "a read shares a barrier that began before it came", [
    "service/server/queries.ts",
    "next = null;\n        work()",
    "work().finally(() => (next = null))",
  ]),
];
