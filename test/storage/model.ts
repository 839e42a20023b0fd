import type { Random } from "../../runtime/index.js";
import { NO_CHANGE, type Row, type StorageWrite, type StoredState } from "../../storage/index.js";
import { SnapshotBlob } from "../../runtime/index.js";

/** What a storage may hold: rows and heads by their numbers, and the snapshots that may stand for the first rows. */
interface State {
  readonly hardState: number;
  /** By index; none at 0. */
  readonly entries: readonly (number | undefined)[];
  readonly snapshots: readonly { readonly index: number; readonly text: string }[];
  /** Rows up to here may be gone: a snapshot must reach at least so far. */
  readonly base: number;
}

/** Rows of one size give records of one size, so that an old one may fit exactly where a new one is expected. */
export type Shape = "mixed" | "fixed";

/** The number stands at both ends: a part of the data with zeros behind it is not the data. */
const makeRow = (number: number, fill: number): Row => [
  Buffer.from(`${String(number).padStart(7, "0")}${"x".repeat(fill)}${number % 10}`),
];

function numberOf(row: Row | undefined): number | "damaged" | undefined {
  if (row === undefined) return undefined;
  const match = /^(\d{7})x*(\d)$/.exec(Buffer.from(row[0] as Uint8Array).toString("latin1"));
  return match !== null && Number(match[1]) % 10 === Number(match[2]) ? Number(match[1]) : "damaged";
}

/**
 * Says what a storage may hold after a crash. Each write leads through states, one for each of its rows, because a
 * crash may leave a part of a write; a recovery must come to one of them, not before the last that was acknowledged.
 */
export class Model {
  readonly #random: Random;
  readonly #shape: Shape;
  #states: State[] = [{ hardState: 0, entries: [undefined], snapshots: [], base: 0 }];
  #acknowledged = 0;
  #numbers = 0;

  constructor(random: Random, shape: Shape) {
    this.#random = random;
    this.#shape = shape;
  }

  get #now(): State {
    return this.#states.at(-1) as State;
  }

  /** The next write, and what to call when it is durable. */
  next(): { write: StorageWrite; acknowledge: () => void } {
    const write = this.#draw();
    const state = this.#states.length - 1;
    return { write, acknowledge: () => void (this.#acknowledged = Math.max(this.#acknowledged, state)) };
  }

  #draw(): StorageWrite {
    const { entries, snapshots } = this.#now;
    const draw = this.#shape === "fixed" ? 0 : this.#random.next();
    const first = (snapshots.at(-1)?.index ?? 0) + 1;
    const end = Math.max(first, entries.length);
    if (draw < 0.45) return this.#store(end);
    if (draw < 0.55) return { ...NO_CHANGE, hardState: this.#newHead({}) };
    if (draw < 0.65) return this.#cut(this.#random.int(first, end));
    if (draw < 0.75) return this.#store(this.#random.int(first, end + 3));
    if (draw < 0.9) return first < entries.length ? this.#snapshot(first, entries.length - 1) : this.#store(end);
    return this.#takeOver(this.#random.int(first, end + 3));
  }

  #push(change: Partial<State>): void {
    this.#states.push({ ...this.#now, ...change });
  }

  #newHead(change: Partial<State>): Row {
    const hardState = ++this.#numbers;
    this.#push({ hardState, ...change });
    return [hardState, null];
  }

  /** One to four rows from `firstIndex` on, which may leave out some. */
  #store(firstIndex: number): StorageWrite {
    const written: (Row | undefined)[] = [];
    for (let count = this.#random.int(1, 4); count > 0; count--) {
      if (this.#shape === "mixed" && this.#random.next() < 0.1) written.push(undefined);
      const entries = [...this.#now.entries];
      entries[firstIndex + written.length] = ++this.#numbers;
      written.push(makeRow(this.#numbers, this.#shape === "fixed" ? 8 : this.#random.int(0, 60)));
      this.#push({ entries });
    }
    return { ...NO_CHANGE, firstIndex, entries: written };
  }

  #cut(truncateFrom: number): StorageWrite {
    const hardState = this.#newHead({ entries: this.#now.entries.slice(0, truncateFrom) });
    return { ...this.#store(truncateFrom), hardState, truncateFrom };
  }

  #draft(index: number): { index: number; text: string; stored: StorageWrite["snapshot"] } {
    const text = `snapshot ${++this.#numbers}${"y".repeat(this.#random.int(0, 200))}`;
    const parts = [Buffer.from(text.slice(0, 5)), Buffer.from(text.slice(5))];
    return { index, text, stored: { index, metadata: [text.length], data: new SnapshotBlob(parts) } };
  }

  #snapshot(least: number, most: number): StorageWrite {
    const { stored, ...snapshot } = this.#draft(this.#random.int(least, most));
    const before = this.#now;
    const snapshots = [...before.snapshots, snapshot];
    // On a full disk, the snapshot may overtake the writes that change nothing that it covers.
    const covered = ({ entries }: State): string =>
      Array.from({ length: snapshot.index + 1 }, (_, i) => entries[i]).join();
    for (let at = this.#states.length - 1; at >= this.#acknowledged; at--) {
      const state = this.#states[at] as State;
      if (state.base !== before.base || covered(state) !== covered(before)) break;
      this.#states[at] = { ...state, snapshots: [...state.snapshots, snapshot] };
    }
    this.#push({ snapshots });
    return { ...NO_CHANGE, snapshot: stored };
  }

  /** Installs a snapshot atomically, possibly with a truncation and a new hard state. */
  #takeOver(index: number): StorageWrite {
    const { stored, ...snapshot } = this.#draft(index);
    const { entries } = this.#now;
    const isCut = this.#random.next() < 0.5;
    const change = { snapshots: [snapshot], base: index, entries: isCut ? entries.slice(0, index + 1) : entries };
    const hardState = this.#random.next() < 0.5 ? this.#newHead(change) : null;
    if (hardState === null) this.#push(change);
    return { ...NO_CHANGE, hardState, snapshot: stored, isInstalled: true, truncateFrom: isCut ? index + 1 : 0 };
  }

  /** Adopts the recovered state. @throws Error if it is none of the possible states. */
  recovered(stored: StoredState): void {
    for (let i = this.#states.length - 1; i >= this.#acknowledged; i--) {
      const state = this.#states[i] as State;
      if (!isState(stored, state)) continue;
      const base = stored.snapshot?.index ?? 0;
      this.#states = [{ ...state, base, snapshots: state.snapshots.filter(({ index }) => index === base) }];
      this.#acknowledged = 0;
      return;
    }
    const possible = this.#states.slice(this.#acknowledged).map(describeState);
    throw new Error(
      `recovered ${describeStored(stored)}\nwhich is none of the states from the one that was acknowledged\n${possible.join("\n")}`,
    );
  }
}

function isState({ hardState, snapshot, entries }: StoredState, state: State): boolean {
  if ((hardState?.[0] ?? 0) !== state.hardState) return false;
  const base = snapshot?.index ?? 0;
  if (base < state.base) return false;
  if (snapshot !== null) {
    const text = Buffer.concat(snapshot.data.parts).toString("latin1");
    if (snapshot.metadata[0] !== text.length) return false;
    if (!state.snapshots.some((known) => known.index === base && known.text === text)) return false;
  }
  for (let i = 0; i < Math.max(entries.length, state.entries.length - base - 1); i++) {
    if (numberOf(entries[i]) !== state.entries[base + 1 + i]) return false;
  }
  return true;
}

function describeStored({ hardState, snapshot, entries }: StoredState): string {
  const numbers = entries.map((row) => numberOf(row) ?? "-").join(" ");
  return `head ${String(hardState?.[0])} snapshot ${snapshot?.index ?? 0} rows ${numbers}`;
}

function describeState({ hardState, entries, snapshots, base }: State): string {
  const numbers = entries.map((number) => number ?? "-").join(" ");
  return `head ${hardState} snapshots ${snapshots.map(({ index }) => index).join(" ")} from ${base} rows ${numbers}`;
}
