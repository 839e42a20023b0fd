// A simulated client of etcd's watch API. While faults strike it keeps moving to another server's `Front` (its etcd
// layer), and resumes after the last revision that it has received. Each response must hold exactly the events that the
// reference model has between that revision and the response's own.

import type { Random } from "../../../../runtime/index.js";
import { EtcdError, Status } from "../../../../etcd/errors.js";
import {
  EventType,
  FilterType,
  type WatchEvent,
  type WatchRequest,
  type WatchResponse,
} from "../../../../etcd/messages.js";
import type { Inbound, Outbound } from "../../../../etcd/rpc.js";
import { isInRange } from "../../invariants/model-etcd.js";
import { bytesOf } from "../../invariants/model-keys.js";
import { etcdRowOf } from "../../invariants/model-store.js";
import { showData } from "../../invariants/reference-model.js";
import { chance, pick } from "../../plan/random.js";
import type { WorkloadContext } from "../context.js";
import { sleepInChaos } from "../scale-load.js";
import { Draw, type Range } from "./draw.js";
import { CALL, type Front } from "./front.js";
import type { Judge } from "./judge.js";
import { rowOf } from "./requests.js";

const RETRY_MS = 100;
const NO_REQUEST = { createRequest: null, cancelRequest: null, progressRequest: null };

export class EtcdWatcher {
  readonly #all: WorkloadContext;
  readonly #judge: Judge;
  readonly #random: Random;
  readonly #range: Range;
  readonly #filters: readonly number[];
  readonly #prevKv: boolean;
  /** The revision up to which all events were received, or -1 until a watch from the present has been created. */
  #told: number;
  #isOver = false;
  #close = (): void => {};

  constructor(all: WorkloadContext, judge: Judge, random: Random) {
    const draw = new Draw(random, all.model.store);
    this.#all = all;
    this.#judge = judge;
    this.#random = random;
    const [key, rangeEnd] = draw.range();
    this.#range = chance(random, 0.3) || (rangeEnd.length > 1 && rangeEnd <= key) ? ["\0", "\0"] : [key, rangeEnd];
    this.#filters = pick(random, [[], [], [], [FilterType.noPut], [FilterType.noDelete]]);
    this.#prevKv = chance(random, 0.7);
    this.#told = pick(random, [-1, 0, draw.revision() - 1]);
  }

  /** Describes an event that the watcher still lacks, or is null. */
  get missing(): string | null {
    const [event] = this.#told < 0 ? [] : this.#expected(Infinity);
    return event === undefined ? null : `${this.#name} waits for ${event}`;
  }

  get #name(): string {
    return `the etcd watch of ${showData(this.#range)}, which knows all up to ${this.#told},`;
  }

  async run(anyFront: (random: Random) => Front | undefined): Promise<void> {
    while (!this.#isOver) {
      const front = anyFront(this.#random);
      if (front !== undefined) await this.#watch(front);
      await this.#all.clock.sleep(RETRY_MS);
    }
  }

  stop(): void {
    this.#isOver = true;
    this.#close();
  }

  /**
   * Resolves when the stream has ended. Once the faults have ended, the watcher stays on a healthy server, so that
   * moving cannot hide a stalled watch.
   */
  async #watch(front: Front): Promise<void> {
    const random = this.#random;
    const closed = new Promise<void>((resolve) => (this.#close = resolve));
    const close = this.#close;
    const { answered } = front;
    let isOpen = true;
    const later = (act: () => void): void => {
      const delayMs = random.int(1, 400);
      front.clock.setTimeout(() => {
        if (isOpen) act();
      }, delayMs);
    };
    const out: Outbound<WatchResponse> = {
      send: (response) => {
        if (isOpen) this.#check(response, answered);
        isOpen &&= response.canceled !== true;
        if (!isOpen) close();
        const isBehind = chance(random, 0.2);
        if (isBehind) later(() => stream.onDrain());
        return !isBehind;
      },
      pause: () => {},
      resume: () => {},
      end: (error) => {
        if (!(error instanceof EtcdError && error.status === Status.unavailable)) {
          this.#all.failBy(this.#name, error ?? "ends");
        }
        close();
      },
    };
    const stream: Inbound<WatchRequest> = front.watch.watch(out, CALL);
    const [key, rangeEnd] = this.#range;
    const options = { filters: this.#filters, prevKv: this.#prevKv, progressNotify: true, watchId: 0, fragment: false };
    if (this.#told > 0) this.#all.mark("etcdWatchMoved");
    stream.onRequest({ ...NO_REQUEST, createRequest: { key, rangeEnd, startRevision: this.#told + 1, ...options } });
    later(() => stream.onRequest({ ...NO_REQUEST, progressRequest: {} }));
    const stays = (): boolean => this.#all.isCalm() && front.isHealed();
    const moved = sleepInChaos(this.#all, random.int(200, 6000)).then(() => (stays() ? closed : undefined));
    // The outcome is null if the server has crashed.
    const outcome = await Promise.race([closed, moved, front.crashed]);
    isOpen = false;
    if (outcome !== null) stream.onClose();
  }

  #check(response: WatchResponse, answered: number): void {
    const { compactRevision = 0, events = [], header } = response;
    const { revision = 0 } = header;
    const fail = (what: string): void => this.#all.fail("etcdWatches", `${this.#name} hears ${what}`);
    if (revision > this.#all.model.store.revision) return fail(`of revision ${revision}, which does not exist`);
    if (response.canceled === true) {
      this.#all.mark("etcdWatchCompacted");
      const isDue = compactRevision > this.#told + 1 && compactRevision <= this.#judge.oldest;
      if (!isDue) return fail(`${showData(response)}, although revision ${this.#judge.oldest} is kept`);
      this.#told = compactRevision - 1;
    } else if (response.created === true) {
      if (revision < answered) return fail(`that it begins at ${revision}, on a server that has answered ${answered}`);
      if (this.#told < 0) this.#told = revision;
    } else {
      // A response without events promises that all up to its revision have been sent.
      const last = events.at(-1)?.kv.modRevision ?? revision;
      if (last < this.#told) return fail(`of revision ${last} again`);
      const own = this.#shown(events);
      const expected = this.#expected(last);
      const at = expected.findIndex((event, i) => event !== own[i]);
      if (at >= 0) return fail(`${own[at] ?? "nothing"} in place of ${expected[at]}`);
      if (own.length > expected.length) return fail(`${own[expected.length]}, which is not due`);
      this.#told = last;
    }
  }

  /** Returns the model's events after the last received revision, up to `last`. Those of one revision are sorted. */
  #expected(last: number): string[] {
    return this.#all.model.store.revisions.slice(this.#told, last).flatMap(({ revision, before, after }) =>
      [...after]
        .flatMap(([name, item]) => {
          const key = bytesOf(name);
          const previous = before.get(name);
          const isFiltered = this.#filters.includes(item === null ? FilterType.noDelete : FilterType.noPut);
          if (isFiltered || !isInRange(key, ...this.#range) || (item === null && !previous)) return [];
          return showData([
            revision,
            key,
            item && etcdRowOf(item),
            this.#prevKv && previous ? etcdRowOf(previous) : null,
          ]);
        })
        .sort(),
    );
  }

  /**
   * Formats events like `#expected`. It sorts only within runs of one revision, so the order of revisions is checked.
   */
  #shown(events: readonly WatchEvent[]): string[] {
    const runs: string[][] = [];
    for (const [i, { type, kv, prevKv }] of events.entries()) {
      if (kv.modRevision !== events[i - 1]?.kv.modRevision) runs.push([]);
      runs
        .at(-1)
        ?.push(
          showData([kv.modRevision, kv.key, type === EventType.put ? rowOf(kv) : null, prevKv ? rowOf(prevKv) : null]),
        );
    }
    return runs.flatMap((run) => run.sort());
  }
}
