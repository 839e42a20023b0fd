// Rebuilds the servers' state at any event of a recorded run, for both views of the visualizer. A run records only
// changes, whose short field names `StepData` defines.

import { EventKind, RoleCode, type ShardFigures, type StepData, type StoreChange } from "../../../sim/internal.js";
import type { Run } from "./run.js";

export interface Stored {
  readonly value: string;
  readonly version: number;
}

/** The state of one server after an event. */
export class ServerState {
  isUp = false;
  isPaused = false;
  /** An index into `ROLES`. */
  role: number = RoleCode.follower;
  term = 0;
  /** A server's number, or -1 for none, as in `leader`. */
  votedFor = -1;
  leader = -1;
  /** This and the next two are log indexes: the last one that is committed, applied, and synced to disk. */
  commit = 0;
  applied = 0;
  durable = 0;
  votes: readonly number[] = [];
  /** The voters in this server's member list, or null if the members of the run never change. */
  voters: readonly number[] | null = null;
  learners: readonly number[] = [];
  /** Null if the run is not sharded, or this server has never had the shard. */
  shard: ShardFigures | null = null;
  snapshotIndex = 0;
  /** The log from `snapshotIndex + 1` on. Each number is a position in the record's table of entries. */
  log: number[] = [];
  /** The store's values, by key. A key is a position in the record's table of texts, which `Run.text` reads. */
  store = new Map<number, Stored>();

  copy(): ServerState {
    const copy = Object.assign(new ServerState(), this);
    copy.log = this.log.slice();
    copy.store = new Map(this.store);
    return copy;
  }

  get lastIndex(): number {
    return this.snapshotIndex + this.log.length;
  }

  /** Marks the server as down. Its term, vote and log remain, because they are on disk. */
  stop(): void {
    this.isUp = false;
    this.isPaused = false;
    this.role = RoleCode.follower;
    this.leader = -1;
    this.votes = [];
  }

  change(step: StepData): void {
    if (step.r !== undefined) this.role = step.r;
    if (step.t !== undefined) this.term = step.t;
    if (step.v !== undefined) this.votedFor = step.v;
    if (step.l !== undefined) this.leader = step.l;
    if (step.c !== undefined) this.commit = step.c;
    if (step.d !== undefined) this.durable = step.d;
    if (step.g !== undefined) this.votes = step.g;
    if (step.h !== undefined) this.shard = step.h;
    if (step.m !== undefined) {
      this.voters = step.m;
      this.learners = step.n ?? [];
    }
    // `s` is a snapshot's last index. `x` is 1 if the snapshot replaces the whole log.
    if (step.s !== undefined) this.#snapshot(step.s, step.x === 1);
    // The entries `e` replace the log from index `f` on.
    if (step.f !== undefined) {
      this.log.length = Math.max(0, Math.min(this.log.length, step.f - this.snapshotIndex - 1));
      for (const entry of step.e ?? []) this.log.push(entry);
    }
  }

  #snapshot(index: number, discardsLog: boolean): void {
    this.log = discardsLog ? [] : this.log.slice(Math.max(0, index - this.snapshotIndex));
    this.snapshotIndex = index;
  }
}

/** A server's membership in the cluster. */
export type Standing = "voter" | "learner" | "outside";

/** Returns a server's standing by the member list of the newest leader, or without one, by that of the longest log. */
export function standingOf(servers: readonly ServerState[], server: number): Standing {
  const leaders = servers.filter(({ role }) => role === RoleCode.leader);
  const { voters, learners } = (leaders.length > 0 ? leaders : servers).reduce((a, b) =>
    (b.term - a.term || b.lastIndex - a.lastIndex) > 0 ? b : a,
  );
  if (voters === null || voters.includes(server)) return "voter";
  return learners.includes(server) ? "learner" : "outside";
}

/** An interval in which a server's role, term and health do not change. */
export interface Span {
  readonly fromMs: number;
  toMs: number;
  readonly isUp: boolean;
  readonly isPaused: boolean;
  readonly role: number;
  readonly term: number;
}

/** The number of events between two checkpoints, and so the most that a jump has to replay. */
const STRIDE = 1000;

/** Computes the state of all servers after any event, by replaying the events since the previous checkpoint. */
export class States {
  /** The spans of each server, in order of time. */
  readonly spans: readonly Span[][];
  readonly #run: Run;
  /** The checkpoints: the servers' state before every STRIDE-th event. */
  readonly #kept: (readonly ServerState[])[] = [];
  #current: ServerState[];
  /** The last event that `#current` includes. */
  #at = -1;

  constructor(run: Run) {
    this.#run = run;
    const servers = Array.from({ length: run.record.servers }, () => new ServerState());
    this.spans = servers.map(() => []);
    for (let i = 0; i < run.length; i++) {
      if (i % STRIDE === 0) this.#kept.push(servers.map((server) => server.copy()));
      const changed = this.#play(servers, i);
      if (changed !== null) this.#span(changed, servers[changed] as ServerState, run.timeAt(i));
    }
    for (const spans of this.spans) {
      const last = spans.at(-1);
      if (last) last.toMs = run.endMs;
    }
    this.#current = servers;
    this.#at = run.length - 1;
  }

  /** Returns the servers' state after an event. The result is valid only until the next call. */
  at(event: number): readonly ServerState[] {
    if (event < this.#at || event - this.#at > STRIDE) {
      const block = Math.max(0, Math.floor(event / STRIDE));
      this.#current = (this.#kept[block] ?? []).map((server) => server.copy());
      this.#at = block * STRIDE - 1;
    }
    while (this.#at < event) this.#play(this.#current, ++this.#at);
    return this.#current;
  }

  /** Applies an event to `servers`. Returns the server whose role, term or health may have changed, or null. */
  #play(servers: readonly ServerState[], event: number): number | null {
    const run = this.#run;
    const kind = run.kind[event] as number;
    // The kinds from `start` to `restore` are the events of one server. In them, column `a` is the server. In `apply`
    // and `restore`, column `b` is the log index.
    if (kind < EventKind.start || kind > EventKind.restore) return null;
    const number = run.a[event] as number;
    const server = servers[number];
    if (!server) return null;
    switch (kind) {
      case EventKind.start:
        server.stop();
        server.isUp = true;
        server.store = new Map();
        server.shard = null;
        server.applied = run.step(event).s ?? 0;
        server.change(run.step(event));
        return number;
      case EventKind.crash:
        server.stop();
        return number;
      case EventKind.pause:
      case EventKind.resume:
        server.isPaused = kind === EventKind.pause;
        return number;
      case EventKind.step:
        server.change(run.step(event));
        return number;
      case EventKind.apply:
        server.applied = run.b[event] as number;
        this.#apply(server, (run.data[event] as [number, number, ...StoreChange[]]).slice(2) as StoreChange[]);
        return null;
      case EventKind.restore:
        server.applied = run.b[event] as number;
        this.#restore(server, run.data[event] as number[]);
        return null;
      default:
        return null;
    }
  }

  #apply(server: ServerState, changes: readonly StoreChange[]): void {
    for (const [kind, key, text, version] of changes) {
      const value = this.#run.text(text);
      // Kind 0 sets the value, 1 appends to it, and 2 deletes the key.
      if (kind === 2) {
        server.store.delete(key);
      } else {
        server.store.set(key, { value: kind === 1 ? (server.store.get(key)?.value ?? "") + value : value, version });
      }
    }
  }

  /** `row` has three numbers for each key: the text of the key, the text of the value, and the version. */
  #restore(server: ServerState, row: readonly number[]): void {
    server.store = new Map();
    for (let i = 0; i < row.length; i += 3) {
      server.store.set(row[i] as number, {
        value: this.#run.text(row[i + 1] as number),
        version: row[i + 2] as number,
      });
    }
  }

  #span(number: number, server: ServerState, ms: number): void {
    const spans = this.spans[number] as Span[];
    const last = spans.at(-1);
    const { isUp, isPaused, role, term } = server;
    if (last && last.isUp === isUp && last.isPaused === isPaused && last.role === role && last.term === term) return;
    if (last) last.toMs = ms;
    spans.push({ fromMs: ms, toMs: ms, isUp, isPaused, role, term });
  }
}
