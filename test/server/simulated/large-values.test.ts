// @module-tag slow
// Large values pass through reused buffers: the encoder's, and those of the log's frames.

import { expect, onTestFinished, test, vi } from "vitest";

import { BufferPool, crc32, encode, MAX_UNPOOLED_BYTES } from "../../../runtime/index.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { testVariants } from "../../harness/runner/variants.js";
import { withNodes } from "../../harness/sim/node-story.js";

const GARBAGE = 0xc1;

/** Overwrites each pooled buffer as soon as its owner has lost the right to it. Returns the pools that have had one. */
function spoilReleasedBuffers(): ReadonlySet<BufferPool> {
  const pools = new Set<BufferPool>();
  const { release } = BufferPool.prototype;
  BufferPool.prototype.release = function (bytes) {
    release.call(this, bytes);
    if (bytes.length <= MAX_UNPOOLED_BYTES) return;
    pools.add(this);
    const [ofEncoder] = pools;
    const spoil = (): void => void new Uint8Array(bytes.buffer).fill(GARBAGE);
    // The encoder's caller may still copy the result, but not after an `await`.
    if (this === ofEncoder) void Promise.resolve().then(spoil);
    else spoil();
  };
  onTestFinished(() => void (BufferPool.prototype.release = release));
  // This makes the encoder's pool the first one.
  encode(new Uint8Array(1 << 20));
  return pools;
}

const SIZES = [10, 30_000, 65_500, 100_000, 300_000, 900_000];

/** Returns ASCII, other text or bytes. No two values are equal. */
function valueOf(n: number): string | Uint8Array {
  const size = SIZES[n % SIZES.length] as number;
  const kind = Math.floor(n / SIZES.length) % 3;
  if (kind === 0) return "".padEnd(size, `${n},`);
  return kind === 1 ? "".padEnd(size / 2, `${n}é`) : new Uint8Array(Buffer.alloc(size, `${n};`));
}

/** A failure prints this instead of a megabyte. */
const digestOf = (value: string | Uint8Array = ""): string => `${typeof value} ${value.length} ${crc32(value)}`;

testVariants(ENGINE_NAMES)(
  "no buffer is seen after its reuse, with slow disks, thin links and retries (%s)",
  (engine) => {
    const pools = spoilReleasedBuffers();
    const count = 3 * 3 * SIZES.length;
    const expected = Array.from({ length: count }, (_, n) => digestOf(valueOf(n)));
    return withNodes(
      async (cluster) => {
        await cluster.startAll();
        const clerks = [cluster.connect().clerk, cluster.connect().clerk, cluster.connect().clerk];
        const { clerk } = cluster.connect();
        await clerk.put("first", "");

        const watched: string[] = [];
        const watching = (async (): Promise<void> => {
          for await (const { changes } of clerk.watch("k/", { from: 1 })) {
            for (const change of changes) if (change.type === "put") watched.push(digestOf(change.entry.value));
            if (watched.length === count) return;
          }
        })();

        let done = 0;
        const writing = expected.map(async (_, n) => {
          const own = clerks[(n % 5) % clerks.length]!;
          await own.put(`k/${n}`, valueOf(n));
          done++;
          return digestOf((await clerk.entry(`k/${n}`))?.value);
        });
        // The calls in flight are retried on the next leader.
        await cluster.until(() => done >= count / 3);
        const { id } = await cluster.leader();
        cluster.crash(id, /* power */ true);
        expect(done).toBeLessThan(count);
        await cluster.start(id);
        expect(await Promise.all(writing)).toEqual(expected);
        await watching;
        expect(watched.toSorted()).toEqual(expected.toSorted());

        // After a power loss on all nodes, the values come from the disks.
        for (const each of cluster.ids) cluster.crash(each, /* power */ true);
        await cluster.startAll();
        for (const [n, digest] of expected.entries()) {
          expect(digestOf((await clerk.entry(`k/${n}`))?.value)).toBe(digest);
        }
        expect(cluster.failures).toEqual([]);
        // server/config/state-limits.ts reserves the memory of this many pools.
        expect(pools.size).toBe(2);
      },
      {
        settings: { engine, maxRaftState: 4 << 20 },
        disk: { writeMs: [1, 30], syncMs: [1, 30], bytesPerMs: 20_000 },
        conditions: { delayMs: [1, 10], bytesPerMs: 10_000 },
      },
    );
  },
);

test("a put of 1 MB on three nodes needs no new scratch buffer to encode it or to log it", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const { clerk } = cluster.connect();
    const value = "x".repeat(1e6);
    const puts = 10;
    for (let i = 0; i < 3; i++) await clerk.put("k", value);

    // So that no collection empties the pools, the spies hold all buffers.
    let scratchBytes = 0;
    for (const name of ["allocUnsafeSlow", "allocUnsafe"] as const) {
      const allocate = Buffer[name];
      const spy = vi.spyOn(Buffer, name).mockImplementation((size) => {
        if (size > MAX_UNPOOLED_BYTES && /codec\.ts|storage.format\.ts/.test(new Error().stack)) scratchBytes += size;
        return allocate(size);
      });
      onTestFinished(() => spy.mockRestore());
    }
    for (let i = 0; i < puts; i++) await clerk.put("k", value);
    scratchBytes = 0;
    for (let i = 0; i < puts; i++) await clerk.put("k", value);
    expect(scratchBytes / puts).toBeLessThan(value.length);
  }));
