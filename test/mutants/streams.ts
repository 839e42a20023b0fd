import type { Edit, Mutant } from "./mutant.js";

const CLIENT = "kvraft/client/client-stream.ts";
const HUB = "kvraft/server/stream-hub.ts";
const STREAM = "kvraft/server/server-stream.ts";
const WAITERS = "kvraft/server/lock-waiters.ts";
const WATCH = "kvraft/client/watch.ts";
const STREAMS = "test/kvraft/streams.test.ts";

const tested = (name: string, bug: string, edit: Edit, script = STREAMS): Mutant => ({
  ...{ name, bug, edits: [edit], scripts: [script] },
});

/** Watch streams and lock waiters. */
export const streamMutants: readonly Mutant[] = [
  tested("quiet-watch-resumes-too-early", "a watch resumes from its last change, which other traffic has compacted", [
    WATCH,
    "this.#next = this.#position;",
    "void this.#position;",
  ]),
  tested("unread-watch-buffers-all", "a watch that is not read buffers without a limit", [
    WATCH,
    "return this.#unreadBytes >= limit;",
    "return limit < 0;",
  ]),
  tested("cancelled-watch-stays", "the leader keeps a watch that its client has cancelled", [
    CLIENT,
    "session.confirmed.delete(id) && !isOver",
    "session.confirmed.delete(id) && isOver",
  ]),
  tested("stream-queues-all", "the leader queues changes for a slow client without a limit", [
    STREAM,
    "watch.queuedBytes + bytes <= GUARANTEED_BYTES",
    "bytes > 0",
  ]),
  tested("stream-without-epoch", "a client takes a new stream for the one that has timed out", [
    HUB,
    ".int(1, 2 ** 31 - 1)",
    ".int(1, 1)",
  ]),
  tested("unlimited-watches", "the leader accepts watches beyond maxWatches", [
    HUB,
    "this.#totals.watches + subscription.weight > limit",
    "this.#totals.watches < 0",
  ]),
  tested(
    "stream-ignores-permissions",
    "a stream delivers changes after the permission to read them has ended",
    [STREAM, "why === null ? queued.event", "why !== undefined ? queued.event"],
    "test/security/restarts.test.ts",
  ),
  tested("waiter-reads-the-queue", "each lock waiter lists the whole queue", [
    WATCH,
    "if (!stream.isSupported) return null;",
    "if (permits > 0) return null;",
  ]),
  {
    name: "queue-in-key-order",
    bug: "a new leader admits lock waiters in the order of their keys",
    edits: [[WAITERS, "(a, b) => a.created - b.created", "(a, b) => (a.key < b.key ? -1 : 1)"]],
    scripts: [STREAMS],
    sweep: 300,
  },
];
