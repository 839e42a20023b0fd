// The lab tester's check of everything that Raft servers deliver on `applyCh`, used by `RaftCluster`. An incarnation is
// one run of a server, from a start to a crash.

import type { ApplyMsg } from "../../../consensus/index.js";

type Command = Extract<ApplyMsg, { type: "command" }>;
type Snapshot = Extract<ApplyMsg, { type: "snapshot" }>;

/** Commands are compared by identity: the tests propose numbers and strings. */
export type Value = number | string;

/**
 * Marks an index that servers skip, because the engine (Paxos) has filled it with a no-op.
 */
export const FILLED: Value = "(filled by the engine)";

interface Agreed {
  readonly command: Value;
  readonly term: number;
}

/** What the test service keeps in a snapshot: everything applied so far, so that its content can be checked. */
export function encodeSnapshot(index: number, commands: readonly Value[]): Uint8Array {
  return new TextEncoder().encode(JSON.stringify({ index, commands }));
}

function decodeSnapshot(bytes: Uint8Array): { index: number; commands: Value[] } | null {
  try {
    const value = JSON.parse(new TextDecoder().decode(bytes)) as { index?: unknown; commands?: unknown };
    if (typeof value.index !== "number" || !Array.isArray(value.commands)) return null;
    return value as { index: number; commands: Value[] };
  } catch {
    return null;
  }
}

/** Returns the likely mistake if a `CommitRecord` has found this problem with a snapshot, and otherwise null. */
export function snapshotHint(problem: string): string | null {
  if (problem.includes("went back")) {
    return "An InstallSnapshot can arrive late or twice. Ignore a snapshot unless its last index is above commitIndex.";
  }
  if (/cannot be decoded|was delivered as|came with term/.test(problem)) {
    return "Keep a snapshot's bytes unchanged, together with the index and term of its last entry. Store it with persister.save(state, snapshot), and send what persister.readSnapshot() returns.";
  }
  return null;
}

/**
 * Everything that any server has ever reported as committed, over all incarnations: no server may apply another command
 * at the same index (State Machine Safety, figure 3). Each server applies without gaps, so this class keeps one shared
 * list of entries, and for each server only how far it has come. An engine that fills holes with no-ops must skip the
 * same indices on every server.
 */
export class CommitRecord {
  readonly #agreed: (Agreed | undefined)[] = [undefined];
  /** Server i has applied the indexes 1 to #recorded[i]. The number survives restarts, as in the labs' Go tester. */
  readonly #recorded: number[];
  /** Highest index delivered to the present incarnation of server i. */
  readonly #lastApplied: number[];
  /** The servers that have started from a snapshot, and have delivered nothing since. */
  readonly #justRestored = new Set<number>();

  readonly #fillsHoles: boolean;

  constructor(servers: number, { fillsHoles = false } = {}) {
    this.#fillsHoles = fillsHoles;
    this.#recorded = Array.from({ length: servers }, () => 0);
    this.#lastApplied = Array.from({ length: servers }, () => 0);
  }

  /** The highest index ever committed. */
  get maxIndex(): number {
    return this.#agreed.length - 1;
  }

  at(index: number): Value | undefined {
    return this.#agreed[index]?.command;
  }

  /** How many servers have recorded `index`. */
  count(index: number): number {
    let count = 0;
    for (const recorded of this.#recorded) if (recorded >= index) count++;
    return count;
  }

  /** Commands 1..index: the state that a snapshot there must hold. */
  prefix(index: number): Value[] {
    return this.#agreed.slice(1, index + 1).map((entry) => entry!.command);
  }

  /**
   * A new incarnation begins: with nothing, or with the snapshot that it left on disk. Returns what is wrong, or null.
   */
  begin(server: number, snapshot: Uint8Array | null): string | null {
    this.#lastApplied[server] = 0;
    if (snapshot === null) return null;
    this.#justRestored.add(server);
    const state = decodeSnapshot(snapshot);
    if (!state) return `server ${server}: the persisted snapshot cannot be decoded`;
    return this.#install(server, state.index, state.commands);
  }

  /** Checks and records a delivered command. Returns what is wrong, or null. */
  command(server: number, msg: Command): string | null {
    this.#justRestored.delete(server);
    const expected = this.#lastApplied[server]! + 1;
    if (msg.index < expected || (msg.index > expected && !this.#fillsHoles)) {
      return `server ${server} applied index ${msg.index} out of order, expected ${expected}`;
    }
    const wrong = this.#passOver(server, expected, msg.index) ?? this.findConflict(server, msg);
    if (wrong) return wrong;
    this.#agreed[msg.index] ??= { command: msg.command as Value, term: msg.term };
    this.#lastApplied[server] = msg.index;
    if (msg.index > this.#recorded[server]!) this.#recorded[server] = msg.index;
    return null;
  }

  /** Records the indices from `first` to the one before `end` as filled. */
  #passOver(server: number, first: number, end: number): string | null {
    for (let index = first; index < end; index++) {
      this.#agreed[index] ??= { command: FILLED, term: 0 };
      if (this.at(index) !== FILLED) {
        return `server ${server} passed over index ${index}, which holds ${this.at(index)}`;
      }
    }
    return null;
  }

  /** Returns the problem if another entry was committed at the index of `msg`, or else null. */
  findConflict(server: number, msg: Command): string | null {
    const agreed = this.#agreed[msg.index];
    if (!agreed || (agreed.command === msg.command && agreed.term === msg.term)) return null;
    return (
      `commit index=${msg.index} server=${server} ${String(msg.command)} (term ${msg.term}) ` +
      `differs from what was committed there before: ${agreed.command} (term ${agreed.term})`
    );
  }

  /** Checks and records a delivered snapshot. Returns what is wrong, or null. */
  snapshot(server: number, msg: Snapshot): string | null {
    const state = decodeSnapshot(msg.snapshot);
    if (!state) return `server ${server}: the snapshot at ${msg.index} cannot be decoded`;
    if (state.index !== msg.index) {
      return `server ${server}: a snapshot of index ${state.index} was delivered as one of index ${msg.index}`;
    }
    // The course lets a Raft begin with its stored snapshot, although the service has restored that already.
    const isStored = this.#justRestored.delete(server) && msg.index === this.#lastApplied[server];
    if (msg.index <= this.#lastApplied[server]! && !isStored) {
      return `server ${server} went back: a snapshot at ${msg.index} after index ${this.#lastApplied[server]}`;
    }
    if (this.#agreed[msg.index]?.term !== msg.term) {
      return `server ${server}: the snapshot at ${msg.index} came with term ${msg.term}, not the entry's`;
    }
    return this.#install(server, state.index, state.commands);
  }

  #install(server: number, index: number, commands: readonly Value[]): string | null {
    if (commands.length !== index) return `server ${server}: a snapshot at ${index} holds ${commands.length} commands`;
    for (let i = 1; i <= index; i++) {
      if (this.#agreed[i]?.command !== commands[i - 1]) {
        return `server ${server}: the snapshot at ${index} holds ${commands[i - 1]} at ${i}, not ${this.at(i)}`;
      }
    }
    this.#lastApplied[server] = index;
    this.#recorded[server] = index;
    return null;
  }
}

/** Whether a problem that `CommitRecord` has returned is about what was applied, and not about the order. */
export function isAboutContent(problem: string): boolean {
  return /differs|holds/.test(problem);
}
