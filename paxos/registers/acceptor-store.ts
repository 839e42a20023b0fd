// The durable state of one acceptor server of single-decree Paxos. Each register has its own `Acceptor`. service.ts
// passes the proposers' requests to this store, and journal.ts encodes what it writes.

import { SnapshotBlob, concatBytes, getOrMake } from "../../runtime/index.js";
import { NO_CHANGE, type Row, type Storage, type StorageWrite } from "../../storage/index.js";
import { Acceptor, type AcceptorState } from "./acceptor.js";
import { compareBallots, type Ballot } from "./ballot.js";
import { AcceptorFailedError } from "./errors.js";
import { decodeRow, decodeSnapshot, encodeRow, encodeSnapshot, type JournalRecord, type StoredKey } from "./journal.js";
import type {
  AcceptReply,
  ReadReply,
  PrepareReply,
  Proposal,
  Register,
  VoteReport,
  VersionsReply,
} from "./messages.js";

/** How many registers an acceptor holds, and how much storage they take. */
export interface AcceptorStats {
  /** The number of untrimmed registers that have a promise or a vote. `keys` is the number of their keys. */
  readonly registers: number;
  readonly keys: number;
  /** The size of the journal, without the snapshot. */
  readonly journalBytes: number;
  readonly snapshotBytes: number;
}

/** All registers of a key. */
class KeyRegisters {
  /** The versions below this one have been dropped for good ("trimmed"). */
  trimmedBelow = 0;
  /** The highest version with a vote, or -1 if there is none. */
  top = -1;
  readonly acceptors = new Map<number, Acceptor>();
  /**
   * The versions whose vote is known to be chosen. This is not persisted, because a proposer can always determine it
   * again.
   */
  readonly chosen = new Set<number>();

  /** Raises `top` to `version` if that register has a vote. */
  raiseTop(version: number, { votedBallot }: AcceptorState): void {
    // Proposer ids start at 1, so a ballot with the id 0 means that there is no vote.
    if (version > this.top && votedBallot.proposerId > 0) this.top = version;
  }

  trim(below: number): void {
    if (below <= this.trimmedBelow) return;
    this.trimmedBelow = below;
    for (const version of this.acceptors.keys()) {
      if (version >= below) continue;
      this.acceptors.delete(version);
      this.chosen.delete(version);
    }
    if (this.top < below) this.top = -1;
  }
}

/**
 * The acceptors of all registers, in one storage. A reply is sent only when all the state behind it is durable, even if
 * it only reads a vote. The storage holds a journal of the requests that changed state, which is compacted into a
 * snapshot.
 */
export class AcceptorStore {
  readonly #storage: Storage;
  readonly #minJournalBytes: number;
  readonly #keys = new Map<string, KeyRegisters>();
  /** The index of the last journal record. */
  #index = 0;
  #snapshotBytes = 0;
  /** Settles when the last write, and so every earlier one, has completed. */
  #lastWrite: Promise<void> | null = null;
  #failure: AcceptorFailedError | null = null;

  /** The journal is compacted when it exceeds both `minJournalBytes` and twice the size of the last snapshot. */
  constructor(storage: Storage, minJournalBytes: number) {
    this.#storage = storage;
    this.#minJournalBytes = minJournalBytes;
    const { snapshot, entries } = storage.load();
    if (snapshot) this.#restore(concatBytes(snapshot.data.parts));
    for (const row of entries) this.#replay(decodeRow(row as Row));
    this.#index = (snapshot?.index ?? 0) + entries.length;
  }

  async prepare(register: Register, ballot: Ballot): Promise<PrepareReply> {
    const reply = this.#trimmed(register) ?? this.#prepare(register, ballot);
    await this.#durable();
    return reply;
  }

  async accept(register: Register, ballot: Ballot, proposal: Proposal): Promise<AcceptReply> {
    const reply = this.#trimmed(register) ?? this.#accept(register, ballot, proposal);
    await this.#durable();
    return reply;
  }

  /** Records that a quorum has voted in `ballot`. A vote in that ballot or a later one is for the chosen value. */
  learn({ key, version }: Register, ballot: Ballot): void {
    const registers = this.#keys.get(key);
    const state = registers?.acceptors.get(version)?.state;
    if (state && compareBallots(state.votedBallot, ballot) >= 0) registers?.chosen.add(version);
  }

  /** Reads a register's vote without changing any state. `version` defaults to the highest one with a vote. */
  async read(key: string, version?: number): Promise<ReadReply> {
    const registers = this.#keys.get(key);
    const at = version ?? registers?.top ?? -1;
    // Only an explicit version can have been trimmed. The reply then says so, instead of reporting a vote.
    const trimmed = version === undefined ? null : this.#trimmed({ key, version });
    const reply = trimmed ?? reportOf(registers, at);
    await this.#durable();
    return reply;
  }

  async versions(key: string): Promise<VersionsReply> {
    const registers = this.#keys.get(key);
    const reports = [...(registers?.acceptors.keys() ?? [])].map((version) => reportOf(registers, version));
    const withVote = reports.filter(({ votedBallot }) => votedBallot.proposerId > 0);
    await this.#durable();
    const floor = registers?.trimmedBelow ?? 0;
    return {
      floor,
      versions: withVote.map(({ version, votedBallot, isChosen }) => ({ version, votedBallot, isChosen })),
    };
  }

  async trim(key: string, below: number): Promise<void> {
    if (below > (this.#keys.get(key)?.trimmedBelow ?? 0)) {
      this.#registersOf(key).trim(below);
      this.#appendToJournal({ kind: "trim", key, below });
    }
    await this.#durable();
  }

  stats(): AcceptorStats {
    let registers = 0;
    for (const { acceptors } of this.#keys.values()) registers += acceptors.size;
    const journalBytes = this.#storage.stateSize();
    const snapshotBytes = this.#snapshotBytes;
    return { registers, keys: this.#keys.size, journalBytes, snapshotBytes };
  }

  /** Returns the reply for a register that has been trimmed, or null if it has not. */
  #trimmed({ key, version }: Register): { trimmedBelow: number } | null {
    const trimmedBelow = this.#keys.get(key)?.trimmedBelow ?? 0;
    return version < trimmedBelow ? { trimmedBelow } : null;
  }

  // ---- changes ------------------------------------------------------------------------------------------------------

  // A request is journaled only if it changes the acceptor's state. That state is immutable, so a change replaces it.

  #prepare(register: Register, ballot: Ballot): AcceptorState {
    const acceptor = this.#find(register);
    const { state } = acceptor;
    const reply = acceptor.prepare(ballot);
    if (acceptor.state !== state) this.#installAndJournal(register, acceptor, { kind: "promise", ...register, ballot });
    return reply;
  }

  #accept(register: Register, ballot: Ballot, { value, author }: Proposal): { lastBallot: Ballot } {
    const acceptor = this.#find(register);
    const { state } = acceptor;
    const lastBallot = acceptor.accept(ballot, value, author);
    if (acceptor.state !== state) {
      this.#installAndJournal(register, acceptor, { kind: "vote", ...register, ballot, value, author });
    }
    return { lastBallot };
  }

  /** Returns a register's acceptor. A new one is kept only once it changes, so a refusal stores nothing. */
  #find({ key, version }: Register): Acceptor {
    return this.#keys.get(key)?.acceptors.get(version) ?? new Acceptor();
  }

  #installAndJournal(register: Register, acceptor: Acceptor, record: JournalRecord): void {
    this.#install(register, acceptor);
    this.#appendToJournal(record);
  }

  #install({ key, version }: Register, acceptor: Acceptor): void {
    const registers = this.#registersOf(key);
    registers.acceptors.set(version, acceptor);
    registers.raiseTop(version, acceptor.state);
  }

  #registersOf(key: string): KeyRegisters {
    return getOrMake(this.#keys, key, () => new KeyRegisters());
  }

  // ---- storage ------------------------------------------------------------------------------------------------------

  #appendToJournal(record: JournalRecord): void {
    this.#startWrite({ ...NO_CHANGE, firstIndex: ++this.#index, entries: [encodeRow(record)] });
    if (this.#storage.stateSize() > Math.max(this.#minJournalBytes, 2 * this.#snapshotBytes)) this.#snapshot();
  }

  #snapshot(): void {
    const data = encodeSnapshot(this.#storedKeys());
    this.#snapshotBytes = data.length;
    // `metadata` is the snapshot's metadata, of which an acceptor needs none.
    this.#startWrite({ ...NO_CHANGE, snapshot: { index: this.#index, metadata: [], data: new SnapshotBlob([data]) } });
  }

  #storedKeys(): StoredKey[] {
    return [...this.#keys].map(([key, { trimmedBelow, acceptors }]) => {
      const registers = [...acceptors].map(([version, { state }]) => [version, state] as const);
      return { key, trimmedBelow, registers };
    });
  }

  #startWrite(write: StorageWrite): void {
    this.#lastWrite = new Promise((resolve, reject) => {
      this.#storage.write(write, (error) => {
        if (error === null) return resolve();
        // Every later failure is reported as the first one.
        this.#failure ??= new AcceptorFailedError(error);
        reject(this.#failure);
      });
    });
    // Avoid an unhandled rejection. `#durable` reports the failure to current and later requests.
    this.#lastWrite.catch(() => {});
  }

  /** Waits for the last write. Storage completes writes in order, so all earlier ones are then durable too. */
  async #durable(): Promise<void> {
    await this.#lastWrite;
    if (this.#failure) throw this.#failure;
  }

  #restore(snapshot: Uint8Array): void {
    this.#snapshotBytes = snapshot.length;
    for (const { key, trimmedBelow, registers } of decodeSnapshot(snapshot)) {
      this.#registersOf(key).trim(trimmedBelow);
      for (const [version, state] of registers) this.#install({ key, version }, new Acceptor(state));
    }
  }

  /** Reapplies a journal record at startup. */
  #replay(record: JournalRecord): void {
    if (record.kind === "trim") return this.#registersOf(record.key).trim(record.below);
    const acceptor = this.#find(record);
    if (record.kind === "promise") {
      acceptor.prepare(record.ballot);
    } else {
      acceptor.accept(record.ballot, record.value, record.author);
    }
    this.#install(record, acceptor);
  }
}

function reportOf(registers: KeyRegisters | undefined, version: number): VoteReport {
  const { votedBallot, votedValue, author } = (registers?.acceptors.get(version) ?? new Acceptor()).state;
  return { version, votedBallot, votedValue, author, isChosen: registers?.chosen.has(version) ?? false };
}
