import { EMPTY, NO_CHANGE, type StorageWrite, type StoredState } from "../../../storage/index.js";
import type { ClusterObserver } from "../../../tools/sweep/observer.js";
import type { Invariant } from "../../../tools/sweep/invariant-list.js";

/** Feeds an oracle a scripted sequence of events from three servers. */
export class OracleStory<O extends Required<Pick<ClusterObserver, "started" | "writing" | "durable">>> {
  readonly broken: Invariant[] = [];
  readonly oracle: O;
  #seq = 0;
  #boots = 0;

  constructor(MakeOracle: new (servers: number, fail: (rule: Invariant) => void) => O) {
    this.oracle = new MakeOracle(3, (rule) => void this.broken.push(rule));
    for (const server of [0, 1, 2]) this.start(server);
  }

  protected event(what: object): never {
    return { seq: ++this.#seq, atMs: this.#seq, ...what } as never;
  }

  start(server: number, stored: Partial<StoredState> = {}): this {
    const found = { ...EMPTY, ...stored };
    this.oracle.started(this.event({ server, boot: ++this.#boots, stored: found, tornBytes: 0 }));
    return this;
  }

  write(server: number, what: Partial<StorageWrite>): StorageWrite {
    const write = { ...NO_CHANGE, ...what };
    this.oracle.writing(this.event({ server, write }));
    return write;
  }

  durable(server: number, write: StorageWrite): this {
    this.oracle.durable(this.event({ server, write }));
    return this;
  }

  store(server: number, what: Partial<StorageWrite>): this {
    return this.durable(server, this.write(server, what));
  }
}
