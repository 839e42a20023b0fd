import type { ReplicatedLog, ReplicaStatus } from "../../../consensus/index.js";
import { NotLeaderError } from "../../../raft/index.js";
import type { ApplyMsg } from "../../../raft/index.js";
import { SnapshotBlob, concatBytes } from "../../../runtime/index.js";
import { Rsm, type Replicated, type ServerOptions } from "../../../service/internal.js";
import { EMPTY } from "../../../storage/index.js";

/** A fake replicated log in which the test controls leadership, commits and delivery. It starts as leader of term 1. */
export class FakeLog implements Partial<ReplicatedLog> {
  readonly id = 0;
  term = 1;
  isLeader = true;
  hint: number | null = null;
  killed = false;
  bytes = 0;
  bytesOfEntry = 0;
  /** Entries that start() appended, from index `firstIndex` on. */
  entries: { term: number; command: unknown }[] = [];
  readonly snapshots: { index: number; snapshot: Uint8Array }[] = [];
  readonly applyCh: AsyncIterable<ApplyMsg>;
  #listeners = new Set<() => void>();
  #messages: ApplyMsg[] = [];
  #wake: (() => void) | undefined;

  constructor() {
    this.applyCh = this.#messagesAsTheyCome();
  }

  async *#messagesAsTheyCome(): AsyncGenerator<ApplyMsg> {
    for (;;) {
      while (this.#messages.length > 0 && !this.killed) yield this.#messages.shift()!;
      if (this.killed) return;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  start(command: unknown): { index: number; term: number; isLeader: boolean } {
    if (!this.isLeader || this.killed) return { index: -1, term: this.term, isLeader: false };
    this.entries.push({ term: this.term, command });
    this.bytes += this.bytesOfEntry;
    return { index: this.entries.length, term: this.term, isLeader: true };
  }

  getState(): { term: number; isLeader: boolean } {
    return { term: this.term, isLeader: this.isLeader && !this.killed };
  }

  snapshot(index: number, parts: readonly Uint8Array[]): void {
    const snapshot = concatBytes(parts);
    this.snapshots.push({ index, snapshot });
    this.bytes = 0;
  }

  async saveSnapshot(index: number, pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const parts: Uint8Array[] = [];
    for await (const piece of pieces) parts.push(concatBytes([piece]));
    this.snapshot(index, parts);
  }

  status(): ReplicaStatus {
    return { lastIncludedIndex: this.snapshots.at(-1)?.index ?? 0 } as ReplicaStatus;
  }

  readBarrier(): Promise<void> {
    return this.isLeader ? Promise.resolve() : Promise.reject(new NotLeaderError(this.hint));
  }

  leaderHint(): number | null {
    return this.hint;
  }

  onStateChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  stateSize(): number {
    return this.bytes;
  }

  kill(): void {
    this.killed = true;
    this.#wake?.();
    for (const listener of this.#listeners) listener();
  }

  // ---- the test's side ----------------------------------------------------------------------------------------------

  deliver(message: ApplyMsg): void {
    this.#messages.push(message);
    this.#wake?.();
  }

  /** Entry `index` commits as it stands. */
  commit(index: number): void {
    const { term, command } = this.entries[index - 1]!;
    this.deliver({ type: "command", index, term, command });
  }

  become(isLeader: boolean, term = this.term): void {
    this.isLeader = isLeader;
    this.term = term;
    for (const listener of this.#listeners) listener();
  }
}

/** `machine` on a log that the test moves by hand. */
export function rsmOn<E, R>(
  log: FakeLog,
  machine: Replicated<E, R>,
  options: Partial<ServerOptions> & { readonly snapshot?: Uint8Array | null },
): Rsm<E, R> {
  const { snapshot = null, ...rest } = options;
  const stored = snapshot && { index: 1, metadata: [1], data: new SnapshotBlob([snapshot]) };
  const persister = { load: () => ({ ...EMPTY, snapshot: stored }) };
  const engine = (): FakeLog => log;
  return new Rsm(machine, { maxRaftState: -1, ...rest, persister, engine } as unknown as ServerOptions);
}
