// A transcript is a short log at an old cluster version, with all that a release's replica made of it. There is one for
// each rule of service/old/rules.ts that concerns the log, because few logs of real clusters run into these rules.

import { createHash } from "node:crypto";

import type * as Runtime from "../../runtime/index.js";
import type * as Callback from "../../server/mypaxos/callback.js";
import type * as Service from "../../service/internal.js";
import type * as Shards from "../../shards/server/group-store.js";
import type { OldRule } from "../../service/old/rules.js";

/** The classes of the build that replays. */
export type Build = Pick<typeof Shards, "GroupStore"> &
  Pick<typeof Runtime, "SnapshotBlob"> &
  Pick<typeof Service, "Sessions" | "SnapshotChunks" | "joinChunks"> &
  Pick<typeof Callback, "CallbackMachine">;

export interface Log {
  /** The state machine. A callback returns its own state, whose size each item sets. */
  readonly machine: "store" | "callback";
  readonly oldEntries: readonly unknown[];
  /** These begin with the rise to cluster version 6. */
  readonly laterEntries: readonly unknown[];
}

export type LogRule = Exclude<OldRule, "fixedMembers" | "largeRestoreScale">;

export interface Transcript extends Log {
  readonly rule: LogRule;
  readonly outcome: unknown;
}

/** The name of `hooks` in 0.13.0. */
const HOOKS = Symbol.for("kvraft.key.hooks");
/** The layout of pages is no part of the replicated state. */
const FIRST_VERSION_WITH_PAGES = 4;

function hashOf(chunks: Iterable<Uint8Array | number | null>): string {
  const hash = createHash("sha256");
  for (const chunk of chunks) hash.update(chunk instanceof Uint8Array ? chunk : String(chunk));
  return hash.digest("base64");
}

class Replica {
  readonly store: Shards.GroupStore | undefined;
  readonly sessions: Service.Sessions<never, unknown>;

  constructor({ GroupStore, Sessions, CallbackMachine }: Build, machine: Log["machine"]) {
    const state = { text: "" };
    const apply = (item: Uint8Array) =>
      Object.assign(state, { text: "x".repeat(Number(Buffer.from(item).toString())) });
    const callback = { apply, snapshot: () => Buffer.from(state.text), restore() {} };
    this.store = machine === "store" ? new GroupStore() : undefined;
    // A store defers work only if a server has this hook.
    if (this.store !== undefined) (this.store.hooks ?? this.store[HOOKS]).onWork = () => {};
    this.sessions = new Sessions(this.store ?? new CallbackMachine(1, callback));
  }

  /** Returns the results of each entry, and what the store then counts against its limits. */
  apply(entries: readonly unknown[], firstIndex: number): unknown[] {
    return entries.map((entry, i) => {
      const results = this.sessions.apply(entry as never, { index: firstIndex + i, term: 1 });
      return [hashOf(results ?? []), this.store?.bytes ?? 0, this.store?.heapBytes ?? 0];
    });
  }

  /** Returns hashes of what replicas compare, and of that with the history. */
  state(): string[] {
    if (this.store === undefined) return [];
    return [hashOf(this.sessions.canonicalSnapshot()), hashOf(this.store.snapshotWith(Infinity))];
  }
}

/** Replays the log on one replica, and on another that takes the first one's snapshot before the rise. */
export async function outcomeOf(build: Build, { machine, oldEntries, laterEntries }: Log): Promise<unknown> {
  const replaying = new Replica(build, machine);
  const oldResults = replaying.apply(oldEntries, 1);
  const snapshot = Array.from(replaying.sessions.snapshot(), (chunk) => Buffer.from(chunk));
  const hasRows = replaying.sessions.clusterVersion < FIRST_VERSION_WITH_PAGES;

  const restored = new Replica(build, machine);
  await restored.sessions.restore(new build.SnapshotChunks(new build.SnapshotBlob([...build.joinChunks(snapshot)])));
  const later = [replaying, restored].map((replica) => ({
    results: replica.apply(laterEntries, 1 + oldEntries.length),
    state: replica.state(),
  }));
  return { oldResults, oldSnapshot: hasRows ? hashOf(snapshot) : null, later };
}
