// The state machine of a program's own groups in the fixtures, in each form that a release has accepted.

/** The results of a request are cut off after 4 MiB. */
const JOBS = 5;
const JOB = "x".repeat(1 << 20);

/**
 * Records each item. It also has a queue, whose results are so large that they decide how much of a request an entry
 * applies: "fill" fills it, "list" returns the queue's own array, and "clear" empties that array.
 */
export class ItemList {
  items: string[] = [];
  readonly #jobs: string[] = [];

  apply(command: string | Uint8Array): unknown {
    const item = Buffer.from(command).toString();
    this.items.push(item);
    if (item === "fill") this.#jobs.push(...Array.from({ length: JOBS }, () => JOB));
    if (item === "clear") this.#jobs.length = 0;
    return item === "list" ? this.#jobs : this.items.length;
  }

  #save(): Uint8Array {
    return Buffer.from(JSON.stringify([this.#jobs.length, this.items]));
  }

  #load(bytes: Uint8Array): void {
    const [jobs, items] = JSON.parse(Buffer.from(bytes).toString()) as [number, string[]];
    this.#jobs.splice(0, Infinity, ...Array.from({ length: jobs }, () => JOB));
    this.items = items;
  }

  /** The form that `startNode` takes. */
  inChunks() {
    return {
      apply: (command: string) => this.apply(command),
      query: () => this.items,
      snapshot: () => [this.#save()],
      restore: (chunks: Iterable<Uint8Array>) => this.#load(Buffer.concat([...chunks])),
    };
  }

  /** The form that `PaxosNode` takes. Up to release 0.13.0, `startNode` took it too. */
  inOnePiece() {
    return {
      apply: (command: string | Uint8Array) => this.apply(command),
      snapshot: () => this.#save(),
      restore: (bytes: Uint8Array) => this.#load(bytes),
    };
  }
}
