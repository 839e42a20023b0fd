// @module-tag slow

// Random writes, watches and faults. Every watch must see exactly the model's events in order, or end as compacted.

import assert from "node:assert/strict";

import { describe, expect, test } from "vitest";

import type { KeyValue, WatchCreateRequest, WatchEvent } from "../../../etcd/messages.js";
import { Watches } from "../../../etcd/watch/index.js";
import type { WriteOp } from "../../../kvraft/commands.js";
import { type EtcdOp, OpKind } from "../../../kvraft/internal.js";
import type { Random } from "../../../runtime/index.js";
import { Memory } from "../../../transport/index.js";
import { byDepth, cases, seedsOf } from "../../harness/runner/depth.js";
import { etcdStory } from "../../harness/sim/etcd-story.js";
import { Client, deleteStep, nodeStory, putStep, txn } from "./harness.js";

const KEYS = ["a", "a/1", "a/2", "a0", "b", "b/100", "b/500", "c", "cc", "d"];
const pick = <T>(random: Random, list: readonly T[]): T => list[random.int(0, list.length - 1)] as T;
const contains = (from: string, end: string, key: string): boolean =>
  end === "" ? key === from : key >= from && (end === "\0" || key < end);

/** A store that keeps all of its events, and chooses its own random writes. */
class Model {
  readonly events: WatchEvent[] = [];
  revision = 1;
  readonly #keys = new Map<string, KeyValue>();

  /** Applies a random write, and returns its command. If `isBulky`, some writes are large enough for a lazy delete. */
  write(random: Random, isBulky: boolean): WriteOp {
    const { length } = this.events;
    const op = this.#choose(random, isBulky);
    if (this.events.length > length) this.revision++;
    return op;
  }

  #choose(random: Random, isBulky: boolean): WriteOp {
    const key = pick(random, KEYS);
    const value = "v".repeat(random.int(1, 300));
    const kind = random.int(0, 99);
    if (kind < 20) return (this.#put(key, value), [OpKind.put, key, value]);
    if (kind < 40) {
      return (
        this.#put(key, `${(this.#keys.get(key)?.value as string | undefined) ?? ""}+`), [OpKind.append, key, "+"]
      );
    }
    if (kind < 50) return (this.#delete(key, ""), [OpKind.delete, key]);
    if (kind < 52) return [OpKind.compact, Math.max(1, this.revision - random.int(0, 30))];
    if (kind < 62) {
      const end = pick(random, ["\0", "b0", "c"]);
      return (this.#delete(key, end), txn(deleteStep(key, end)));
    }
    const isBulk = isBulky && kind === 99;
    const keys = isBulk
      ? Array.from({ length: 520 }, (_, i) => `b/${100 + i}`)
      : [...new Set([key, pick(random, KEYS)])];
    for (const each of keys) this.#put(each, value);
    return txn(...keys.map((each) => putStep(each, value)));
  }

  #put(key: string, value: string): void {
    const prevKv = this.#keys.get(key);
    const modRevision = this.revision + 1;
    const createRevision = prevKv?.createRevision ?? modRevision;
    const version = (prevKv?.version ?? 0) + 1;
    const kv = { key, createRevision, modRevision, version, value, lease: 0 };
    this.#keys.set(key, kv);
    this.events.push({ type: 0, kv, prevKv });
  }

  #delete(from: string, end: string): void {
    for (const key of [...this.#keys.keys()].filter((each) => contains(from, end, each)).sort()) {
      this.events.push({ type: 1, kv: { key, modRevision: this.revision + 1 }, prevKv: this.#keys.get(key) });
      this.#keys.delete(key);
    }
  }

  /** Returns a watch's events in the revisions from `first` to `last`. */
  eventsOf({ filters, key, prevKv, rangeEnd }: Request, first: number, last: number): WatchEvent[] {
    const isInTime = (revision = 0): boolean => revision >= first && revision <= last;
    return this.events
      .filter(({ kv, type }) => isInTime(kv.modRevision) && contains(key, rangeEnd, kv.key) && !filters.includes(type))
      .map((event) => (prevKv ? event : { ...event, prevKv: undefined }));
  }
}

type Request = Omit<WatchCreateRequest, "fragment">;

/** A client that acts at random, checks each response against the model, and resumes its watches on a new stream. */
class Consumer {
  readonly #model: Model;
  /** The open watches by id. Each `startRevision` is the next revision that the watch must see. */
  readonly #watches = new Map<unknown, Request>();
  readonly #created = new Set<unknown>();
  #client: Client;
  #lastId = 0;
  events = 0;

  constructor(model: Model, service: Watches) {
    this.#model = model;
    this.#client = new Client(service);
  }

  act(random: Random): void {
    this.#check();
    const client = this.#client;
    const kind = random.int(0, 99);
    if (kind < 12 && this.#watches.size < 6) {
      this.#create(random);
    } else if (kind < 14) {
      client.cancel(pick(random, [...this.#watches.keys(), 0]) as number);
    } else if (kind < 22) {
      client.requestProgress();
    } else if (kind < 34) {
      client.drain(pick(random, [1, 1, 2, 5, 100]));
    }
  }

  #create(random: Random): void {
    const key = pick(random, KEYS);
    const request = {
      key,
      rangeEnd: pick(random, ["", "\0", `${key}0`, "dd"]),
      watchId: ++this.#lastId,
      startRevision: pick(random, [0, Math.max(1, this.#model.revision + random.int(-40, 5))]),

      filters: pick(random, [[], [], [0], [1]]),
      prevKv: random.next() < 0.5,
      progressNotify: random.next() < 0.5,
    };
    this.#watches.set(request.watchId, request);
    this.#client.create(request);
  }

  reconnect(service: Watches): void {
    this.#check();
    this.#client.stream.onClose();
    this.#client = new Client(service);
    this.#created.clear();
    for (const request of this.#watches.values()) this.#client.create(request);
  }

  /** Checks that every open watch reaches the model's revision. */
  async finish(settle: () => Promise<void>): Promise<void> {
    this.#client.drain();
    await settle();
    this.#client.requestProgress();
    await settle();
    this.#check();
    assert.ifError(this.#client.error);
    for (const { startRevision } of this.#watches.values()) assert.equal(startRevision, this.#model.revision + 1);
  }

  #check(): void {
    for (const { canceled, compactRevision, created, events = [], header, watchId } of this.#client.take()) {
      const revision = header.revision as number;
      const request = this.#watches.get(watchId) as Request;
      if (created === true) {
        this.#created.add(watchId);
        this.#watches.set(watchId, { ...request, startRevision: request.startRevision || revision + 1 });
      } else if (canceled === true) {
        assert.ok((compactRevision ?? Infinity) > request.startRevision, "the watch was compacted before its position");
        this.#created.delete(watchId);
        this.#watches.delete(watchId);
      } else {
        for (const id of watchId === -1 ? this.#created : [watchId]) this.#advance(id, revision, events);
      }
    }
  }

  /** A response promises that the watch has had exactly its events up to the header's revision. */
  #advance(id: unknown, revision: number, events: readonly WatchEvent[]): void {
    const request = this.#watches.get(id) as Request;
    const expected = this.#model.eventsOf(request, request.startRevision, revision);
    assert.deepEqual(events, expected);
    if (revision + 1 < request.startRevision) throw new Error(`watch ${String(id)} went back to revision ${revision}`);
    this.#watches.set(id, { ...request, startRevision: revision + 1 });
    this.events += events.length;
  }
}

/** Writes that take the model past every start revision in the future. */
function lastWrites(model: Model, random: Random): WriteOp[] {
  const ops: WriteOp[] = [];
  for (const last = model.revision + 5; model.revision < last;) ops.push(model.write(random, false));
  return ops;
}

describe("watches agree with a model", () => {
  test.for([
    { historyBytes: 1e7, memoryBytes: 1e8 },
    { historyBytes: 1e6, memoryBytes: 4e4 },
    { historyBytes: 1e4, memoryBytes: 4e5 },
  ])("on one store, with %o", (options) =>
    nodeStory(
      async (node) => {
        const { random } = node.runtime;
        const model = new Model();
        const consumers = [0, 1, 2].map(() => new Consumer(model, node.service));
        const writes = (count: number): WriteOp[] => Array.from({ length: count }, () => model.write(random, true));
        for (let step = 0; step < 200; step++) {
          const kind = random.int(0, 99);
          if (kind < 2) {
            node.install(writes(5), pick(random, [Infinity, 1000]));
          } else {
            for (const op of writes(kind < 4 ? 30 : 1)) node.apply(op);
          }
          for (const consumer of consumers) consumer.act(random);
          if (kind % 3 > 0) await node.settle(pick(random, [0, 0, 1, 500]));
        }
        for (const op of lastWrites(model, random)) node.apply(op);
        for (const consumer of consumers) await consumer.finish(() => node.settle(1000));
        expect(node.store.revision).toBe(model.revision);
      },
      options,
      seedsOf(cases(25)),
    )(),
  );

  test(
    "on three servers that restart, are cut off and install snapshots",
    etcdStory(async ({ clerk, cluster, replica, runtime }) => {
      const { clock, random } = runtime;
      const model = new Model();
      const writer = clerk();
      const memory = new Memory(2e5);
      const serve = (i: number): Watches => new Watches(replica(i), { memory, maxWatches: 100 });
      for (const i of cluster.all) await replica(i).catchUp();
      const services = cluster.all.map(serve);
      const consumers = services.map((service) => new Consumer(model, service));
      let faulty = 0;
      const submit = async (op: WriteOp): Promise<unknown> => {
        if (op[0] === OpKind.put) return writer.put(op[1], op[2]);
        if (op[0] === OpKind.append) return writer.append(op[1], op[2]);
        if (op[0] === OpKind.delete) return writer.delete(op[1]);
        const written = replica((faulty + 1) % 3).write(op as EtcdOp);
        return op[0] === OpKind.compact ? written.catch(() => {}) : written;
      };
      for (let round = 0; round < byDepth(2, 8); round++) {
        faulty = random.int(0, 2);
        for (let step = 0; step < 24; step++) {
          if (step === 12) cluster.isolate(faulty);
          for (const consumer of [...consumers, ...consumers]) consumer.act(random);
          await submit(model.write(random, false));
        }
        cluster.heal();
        await clock.sleep(500);
        if (round % 3 !== 0) continue;
        services[faulty]?.close();
        cluster.shutdown(faulty);
        cluster.start(faulty);
        cluster.heal();
        consumers[faulty]?.reconnect((services[faulty] = serve(faulty)));
      }
      for (const op of lastWrites(model, random)) await submit(op);
      for (const consumer of consumers) await consumer.finish(() => clock.sleep(1000));
      expect(consumers.some(({ events }) => events > 0)).toBe(true);
      for (const service of services) service.close();
      expect(memory.bytes).toBe(0);
    }),
  );
});
