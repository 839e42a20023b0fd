import type { Edit, Mutant } from "./mutant.js";

// Bugs in a client's failover, in the budgets of long polls and keep-alives, and in the slicing of a service's work.

const FAILOVER = "service/client/failover.ts";
const QUERIES = "service/server/queries.ts";
const POLLS = "transport/long-polls.ts";

const caughtBy =
  (script: string) =>
  (name: string, bug: string, ...edits: readonly Edit[]): Mutant => ({ name, bug, edits, scripts: [script] });
const ofNodes = caughtBy("test/server/simulated/failover.test.ts");
const ofTransport = caughtBy("test/transport/long-polls.test.ts");
const ofScale = caughtBy("test/service/scale.test.ts");

export const routingMutants: readonly Mutant[] = [
  ofNodes("write-waits-at-a-silent-leader", "a request waits out its doubled timeout although a new leader serves", [
    FAILOVER,
    "this.#stalledAt + SUSPECT_MS",
    "nowMs + SUSPECT_MS",
  ]),
  ofNodes("lone-watch-misses-the-silence", "a client that only watches does not notice that its server is silent", [
    FAILOVER,
    "sentAt + PROBE_MS",
    "nowMs + PROBE_MS",
  ]),
  ofNodes("keep-alive-behind-the-backlog", "a keep-alive waits behind all reads of its client", [
    "service/client/client.ts",
    "isUrgent === true",
    "false",
  ]),
  ofTransport("urgent-call-shares-a-full-connection", "a keep-alive is refused while other calls fill the connection", [
    "transport/end.ts",
    'this.#urgent.status === "ready"',
    "false",
  ]),
  ofTransport("long-polls-fill-the-client", "long polls use up a client's maxInFlight", [
    POLLS,
    "SHARED_FRACTION = 1 / 4",
    "SHARED_FRACTION = 1",
  ]),
  ofTransport("long-polls-fill-the-server", "long polls use up a server's maxInFlight", [
    "transport/requests.ts",
    "this.count - this.#longPolls",
    "this.count",
  ]),
  ofTransport("cancelled-long-poll-is-sent", "a long poll that was cancelled in the queue is sent", [
    POLLS,
    "if (call.poll.isCancelled)",
    "if (false)",
  ]),
  ofScale("query-batch-is-not-sliced", "a batch of expensive queries keeps the thread until its reply is full", [
    QUERIES,
    "work >= SLICE_WORK",
    "false",
  ]),
  ofScale("barrier-releases-all-queries", "all requests that wait for one read barrier are answered in one tick", [
    QUERIES,
    "if (this.#slices.isOpen) return",
    "if (true) return",
  ]),
  ofScale("long-polls-retry-in-a-storm", "thousands of long polls each search for the leader", [
    "service/client/retry-pacer.ts",
    "this.#left === 0",
    "false",
  ]),
  ofScale("idle-sessions-trickle", "sessions that become idle together are handed out four times a second", [
    "service/server/server.ts",
    "this.#logTime())) this.#queue.callNext();",
    "this.#logTime())) void 0;",
  ]),
  ofScale("unbounded-requests-in-flight", "a burst of reads puts any number of requests in flight", [
    "service/client/batcher-pool.ts",
    "if (batchers.length === MAX_BATCHERS)",
    "if (false)",
  ]),
];
