import { Duplex } from "node:stream";

import { describe, expect, test } from "vitest";

import { Backoff, realRuntime, SeededRandom } from "../../runtime/index.js";
import { FrameDecoder } from "../../transport/framing/frames.js";
import { Outbox } from "../../transport/framing/outbox.js";
import { SEED } from "../harness/runner/depth.js";

const atTickEnd = realRuntime().atTickEnd!;

const turn = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

/** Takes what is written, as a real socket does: all at once, or nothing until it is told to. */
class Sink extends Duplex {
  readonly writes: Buffer[] = [];
  #held: (() => void) | null = null;
  isHolding = false;

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.#take(chunk, done);
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    this.#take(Buffer.concat(chunks.map(({ chunk }) => chunk)), done);
  }

  #take(bytes: Buffer, done: () => void): void {
    this.writes.push(bytes);
    if (this.isHolding) {
      this.#held = done;
    } else {
      done();
    }
  }

  release(): void {
    this.isHolding = false;
    this.#held?.();
  }
}

/** The numbers of the frames. */
function decodeAll(chunks: Iterable<Buffer>, decoder = new FrameDecoder(1 << 20)): number[] {
  const ids: number[] = [];
  for (const chunk of chunks) decoder.push(chunk, (_kind, id) => ids.push(id) > 0);
  return ids;
}

describe("frames", () => {
  test("a length prefix alone does not allocate the frame", () => {
    const decoder = new FrameDecoder(1 << 30);
    const before = process.memoryUsage().arrayBuffers;
    decodeAll([Buffer.of(0x3f, 0, 0, 0), Buffer.alloc(10)], decoder);
    expect(decoder.pendingBytes).toBe(14);
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(1 << 20);
  });

  test("no frame is delivered after the owner has closed", () => {
    const decoder = new FrameDecoder(1000);
    const frame = Buffer.of(0, 0, 0, 5, 9, 0, 0, 0, 1);
    let count = 0;
    decoder.push(Buffer.concat([frame, frame, frame]), () => ++count < 2);
    expect(count).toBe(2);
  });
});

describe("outbox", () => {
  test("all frames of one tick go out in one write", async () => {
    const sink = new Sink();
    const outbox = new Outbox(sink, atTickEnd, () => {});
    for (let id = 0; id < 1000; id++) {
      if (id % 100 === 50) await Promise.resolve();
      outbox.add(6, id, Buffer.from("route"), Buffer.alloc(id === 500 ? 50_000 : 100));
    }
    await turn();
    expect(sink.writes).toHaveLength(1);
    expect(decodeAll(sink.writes)).toEqual(Array.from({ length: 1000 }, (_, id) => id));
  });

  test("without coalescing each frame is a write", () => {
    const sink = new Sink();
    const outbox = new Outbox(sink, null, () => {});
    for (let id = 0; id < 10; id++) outbox.add(6, id, null, Buffer.alloc(10));
    expect(sink.writes).toHaveLength(10);
  });

  test("under backpressure frames are queued, counted and kept in order", async () => {
    const sink = new Sink();
    sink.isHolding = true;
    const outbox = new Outbox(sink, atTickEnd, () => {});
    sink.on("drain", () => outbox.flush());
    for (let id = 0; id < 40; id++) outbox.add(6, id, null, Buffer.alloc(50_000));
    await turn();
    const total = 40 * 50_009;
    expect(outbox.isBlocked).toBe(true);
    expect(outbox.queuedBytes).toBe(total);
    expect(sink.writableLength).toBeLessThan(400_000);
    sink.release();
    for (let i = 0; outbox.queuedBytes > 0 && i < 100; i++) await turn();
    expect(decodeAll(sink.writes)).toEqual(Array.from({ length: 40 }, (_, id) => id));
  });
});

test("backoff doubles up to its limit, with jitter, and can be reset", () => {
  const backoff = new Backoff(new SeededRandom(SEED + 6), 50, 1000);
  const pauses = Array.from({ length: 10 }, () => backoff.next());
  for (const [i, pause] of pauses.entries()) {
    const full = Math.min(50 * 2 ** i, 1000);
    expect(pause).toBeGreaterThanOrEqual(full / 2);
    expect(pause).toBeLessThanOrEqual(full);
  }
  expect(new Set(pauses).size).toBe(10);
  backoff.reset();
  expect(backoff.next()).toBeLessThanOrEqual(50);
});
