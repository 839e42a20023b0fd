// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { EtcdDatabase, type Rebase } from "../../../etcd/snapshot/read-database.js";
import { FrozenKeys } from "../../../etcd/snapshot/write-revisions.js";
import { KvStore, undecoded, type Item } from "../../../kvraft/internal.js";
import { runToEnd } from "../../../runtime/index.js";
import { FIRST_SEEDS, FIXED_SEED, SEED } from "../../harness/runner/depth.js";
import { fileOf, message, Model, revisionKey, type Stored, type Write } from "./files.js";

const UNLIMITED = { memory: { bytes: Infinity, heapBytes: Infinity }, minBytes: 0 };
const LEASES = [7n, -3n, 0x694d_7a3b_2c1e_0f05n];

function read(bytes: Buffer, history = UNLIMITED): Promise<EtcdDatabase> {
  const file = { size: async () => bytes.length, read: async (at: number, n: number) => bytes.subarray(at, at + n) };
  return EtcdDatabase.read(file, { history, onProgress: () => {} });
}

async function storeOf(database: EtcdDatabase, rebase: Rebase | null = null): Promise<KvStore> {
  const chunks = [];
  for await (const chunk of database.chunks(rebase, () => {})) chunks.push(chunk);
  const store = new KvStore();
  await store.restore(chunks);
  return store;
}

function inEtcd({ value, created, modified, version, base, lease }: Item): Stored {
  return {
    value: Buffer.from(undecoded(value)).toString("latin1"),
    created,
    modified,
    version: version - base,
    lease: BigInt(lease),
  };
}

const keysOf = (store: KvStore) => new Map(Array.from(store.view.items.from(), (item) => [item.key, inEtcd(item)]));

const KEYS = ["a", "b", "b/c", "\xff\x00", "\xc3\xa9"];
const values = fc.oneof(
  fc.string({ unit: "grapheme" }),
  fc.uint8Array({ maxLength: 90 }),
  fc.constant("é".repeat(600)),
);
const writes: fc.Arbitrary<Write> = fc.tuple(
  fc.constantFrom(...KEYS),
  fc.option(values, { freq: 3 }),
  fc.constantFrom(0n, ...LEASES),
);
const models = fc
  .tuple(fc.array(fc.array(writes, { maxLength: 4 }), { maxLength: 25, size: "max" }), fc.option(fc.nat(), { freq: 2 }))
  .map(([revisions, mark]) => {
    const model = new Model();
    for (const id of LEASES) model.grant(id, 60);
    for (const each of revisions) model.commit(...each);
    return mark === null ? model : model.compact(1 + (mark % model.revision));
  });
const layouts = fc.record({
  pageSize: fc.constantFrom(512, 4096, 16_384),
  fanout: fc.integer({ min: 2, max: 9 }),
  hasHash: fc.boolean(),
});

test("the store has etcd's keys at every revision from the compaction on, and the size that was announced", async () => {
  const property = fc.asyncProperty(models, layouts, async (model, layout) => {
    const database = await read(fileOf(model, layout));
    const store = await storeOf(database);
    const { history, items } = store.view;
    expect([store.revision, history.oldest]).toEqual([model.revision, model.compacted + 1]);
    expect(keysOf(store)).toEqual(model.states.at(-1));
    store.onRules(4);
    expect([store.bytes, store.heapBytes]).toEqual([database.liveMemory.bytes, database.liveMemory.heapBytes]);
    for (const key of KEYS) {
      const past = model.states
        .map((_, at) => history.itemAt(key, at, (each) => items.get(each)))
        .slice(model.compacted);
      expect(past.map((item) => item && inEtcd(item))).toEqual(
        model.states.slice(model.compacted).map((state) => state.get(key) ?? null),
      );
      // The Clerk's version of a key rises with every write, also across a delete.
      const versions = [...new Map(past.flatMap((item) => (item ? [[item.modified, item.version]] : []))).values()];
      expect(versions).toEqual([...new Set(versions)].sort((a, b) => a - b));
    }
    const rebased = await storeOf(database, { floor: 1e9, dropped: new Set() });
    expect([rebased.revision, rebased.history.oldest, keysOf(rebased)]).toEqual([1e9, 1e9 + 1, keysOf(store)]);
  });
  await fc.assert(property, { seed: SEED, numRuns: 60 });
});

test("the way back to etcd keeps the revision and the compaction mark", async () => {
  // A revision that writes a key twice would become the mark.
  const revisions = fc.array(fc.uniqueArray(writes, { selector: ([key]) => key, maxLength: 3 }));
  const property = fc.asyncProperty(revisions, fc.nat(), async (commits, at) => {
    const model = new Model();
    for (const id of LEASES) model.grant(id, 60);
    for (const each of commits) model.commit(...each);
    model.compact(1 + (at % model.revision));
    const frozen = new FrozenKeys(await storeOf(await read(fileOf(model))));
    const { mark } = runToEnd(frozen.revisions());
    expect([frozen.revision, mark]).toEqual([model.revision, model.compacted]);
  });
  await fc.assert(property, { seed: SEED, numRuns: 30 });
});

test("the deletes at the mark survive a restart, and the mark rises once the history may have lost one", async () => {
  const model = new Model();
  model.commit(["a", "1"], ["b", "1"]);
  model.commit(["a", null], ["b", "2"]);
  model.compact(3);
  // The compaction has removed the rows of revision 2, so the tombstone follows no put.
  model.buckets["key"]!.splice(0, 2);
  const restored = await storeOf(await read(fileOf(model)));
  const store = new KvStore();
  await store.restore(Array.from(restored.snapshot(), (chunk) => new Uint8Array(chunk)));
  const { mark, versions } = runToEnd(new FrozenKeys(store).revisions());
  expect(mark).toBe(3);
  expect([...versions()]).toMatchObject([
    { revision: 3, key: "b" },
    { revision: 3, key: "a", item: null },
  ]);

  store.view.history.trim(store.historyBytes - 1);
  expect(runToEnd(new FrozenKeys(store).revisions()).mark).toBe(4);
});

const REFUSED = { code: expect.stringMatching(/^BACKUP_(DAMAGED|TRUNCATED)$/) };

test("a snapshot with any changed bit or missing tail is refused", async () => {
  const property = fc.asyncProperty(models, fc.nat(), fc.nat(7), async (model, at, bit) => {
    const file = fileOf(model);
    // Without exactly its hash, a snapshot is a whole database.
    await expect(read(file.subarray(0, at % (file.length - 32)))).rejects.toMatchObject(REFUSED);
    file[at % file.length]! ^= 1 << bit;
    await expect(read(file)).rejects.toMatchObject(REFUSED);
  });
  await fc.assert(property, { seed: SEED, numRuns: 100 });
});

test.each(FIRST_SEEDS)("a database with overwritten words is refused, or loads (seed %i)", async (seed) => {
  const words = fc.oneof(fc.nat(40), fc.nat(0xffff_ffff), fc.constant(0xffff_ffff));
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(40), words), { minLength: 1, maxLength: 3 });
  const outcomes = { refused: 0, loaded: 0 };
  const property = fc.asyncProperty(models, edits, async (model, changes) => {
    const file = fileOf(model, { hasHash: false });
    for (const [page, word, value] of changes) file.writeUInt32LE(value, ((page * 512) % file.length) + 4 * word);
    const database = await read(file).catch((error: unknown) => {
      expect(error).toMatchObject(REFUSED);
      return null;
    });
    outcomes[database ? "loaded" : "refused"]++;
    if (database) expect((await storeOf(database)).size).toBe(database.counts.keys);
  });
  await fc.assert(property, { seed, numRuns: 250 });
  if (seed === FIXED_SEED) expect(Math.min(outcomes.refused, outcomes.loaded)).toBeGreaterThan(25);
});

function filled(revisions: number, value = "v"): Model {
  const model = new Model();
  for (let i = 0; i < revisions; i++) model.commit(["a", value], ["b", value]);
  return model;
}

test("a branch that leads to itself, or twice to one child, is refused", async () => {
  const file = fileOf(filled(9), { hasHash: false });
  const branch = Array.from({ length: file.length / 512 }, (_, id) => id).find((id) => file[id * 512 + 8] === 1)!;
  for (const child of [branch, file.readUInt32LE(branch * 512 + 24)]) {
    file.writeUInt32LE(child, branch * 512 + 40);
    await expect(read(file)).rejects.toThrow(`page ${child} is reached twice`);
  }
});

test("a torn meta page is passed over, and a database that etcd still writes is refused", async () => {
  const file = fileOf(filled(3), { hasHash: false, pageSize: 4096 });
  const database = await read(file);
  file[64]!++;
  await expect(storeOf(database)).rejects.toThrow("changed while it was read; stop etcd first");
  expect(await read(file)).toMatchObject({ revision: 4, file: { hasTornMeta: true } });
});

test("another program's bbolt file is refused", async () => {
  await expect(read(fileOf({ buckets: { logs: [] } }))).rejects.toThrow('no bucket "key"');
});

test("the history gets the memory that the keys leave, in whole revisions", async () => {
  const file = fileOf(filled(20, "x".repeat(740)));
  // A key takes 901 bytes, and a revision of the history 2,002.
  const within = async (bytes: number, minBytes = 0) => {
    const store = await storeOf(await read(file, { memory: { bytes, heapBytes: bytes }, minBytes }));
    return [store.history.oldest, store.historyBytes];
  };
  expect(await within(1802 + 3 * 2002 + 1500)).toEqual([19, 3 * 2002]);
  expect(await within(0)).toEqual([22, 0]);
  expect(await within(0, 2002)).toEqual([21, 2002]);
});

test("a row without a key raises the revision, and a key whose lease is missing gets none", async () => {
  const model = new Model().commit(["a", "1", 9n]).add("key", revisionKey(5000), message());
  const database = await read(fileOf(model));
  const store = await storeOf(database);
  expect([store.revision, keysOf(store).get("a")?.lease, database.keysWithLostLease]).toEqual([5000, 0n, 1]);
});
