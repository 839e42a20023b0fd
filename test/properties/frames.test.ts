import * as fc from "fast-check";
import { expect, test } from "vitest";

import { encode } from "../../runtime/index.js";
import { FrameError, RefusedError } from "../../transport/errors.js";
import {
  decodeChallenge,
  decodeHello,
  decodeRefusal,
  decodeWelcome,
  encodeChallenge,
  encodeHello,
  encodeRefusal,
  encodeWelcome,
  PROTOCOL_VERSION,
} from "../../transport/handshake.js";
import { bitsOf, flipped, outcome } from "./bits.js";
import { bytesOf, chunksOf, frame, read, sizes } from "./frames.shared.js";
import { plainData } from "./plain-data.js";
import { holds } from "./property.js";

test("any chunking of any stream gives the same frames and the same error position", () => {
  const damaged = fc.array(frame, { minLength: 1, maxLength: 4 }).chain((frames) => {
    const bytes = bytesOf(frames);
    return bitsOf(bytes.length, 3).map((bits) => flipped(bytes, bits));
  });
  const noise = fc.uint8Array({ maxLength: 100 }).map((bytes) => Buffer.from(bytes));
  holds(
    fc.property(fc.oneof(noise, damaged), sizes, (bytes, cuts) => {
      const whole = read([bytes]);
      const pieces = read(chunksOf(bytes, cuts));
      expect(pieces.frames).toEqual(whole.frames);
      // In a chunked stream, a bad length may be detected before the preceding frame is complete, but never later.
      expect(pieces.isRefused).toBe(whole.isRefused);
      if (!whole.isRefused) expect(pieces.pending).toBe(whole.pending);
    }),
    600,
  );
});

// ---- handshake messages, which unauthenticated peers send

const name = fc.string({ maxLength: 20 });
const nonce = fc.uint8Array({ minLength: 32, maxLength: 32 });
const proving = fc.constantFrom("secret" as const, "none" as const);
const size = fc.integer({ min: 1 });

const hello = fc.record({
  clusterId: name,
  role: fc.constantFrom("peer" as const, "client" as const),
  name,
  expectNodeId: name,
  proving,
  maxFrameBytes: size,
  nonce,
  engine: name,
});
const challenge = fc.record({ clusterId: name, nodeId: name, proving, nonce });
const welcome = fc.record({
  proof: fc.uint8Array({ maxLength: 32 }),
  advertised: name,
  maxFrameBytes: size,
  idleMs: size,
});
const refusal = fc.record({ reason: fc.constantFrom("version" as const, "auth" as const), message: name });

test("handshake messages survive a round trip", () => {
  holds(
    fc.property(hello, challenge, welcome, refusal, (a, b, c, { reason, message }) => {
      expect(decodeHello(encodeHello(a))).toEqual({ ...a, protocol: PROTOCOL_VERSION });
      expect(decodeChallenge(encodeChallenge(b))).toEqual({ ...b, protocol: PROTOCOL_VERSION });
      expect(decodeWelcome(encodeWelcome(c))).toEqual(c);
      expect(decodeRefusal(encodeRefusal(new RefusedError(reason, message)), "it")).toMatchObject({
        reason,
        message: `it refuses: ${message}`,
      });
    }),
    300,
  );
});

test("arbitrary bytes are rejected with a typed error, or are a well-formed handshake message", () => {
  const damaged = fc
    .oneof(hello.map(encodeHello), challenge.map(encodeChallenge), welcome.map(encodeWelcome))
    .chain((bytes) => bitsOf(bytes.length, 4).map((bits) => flipped(bytes, bits)));
  // Well-formed but for one field, which is anything.
  const anything = fc.oneof(plainData, fc.constant({ toString: false }));
  const fields = fc.tuple(hello, anything, fc.nat(9)).map(([given, junk, at]) => {
    const { clusterId, role, name: own, expectNodeId, proving, maxFrameBytes, nonce, engine } = given;
    const names = [clusterId, role, own, expectNodeId, proving];
    const whole: unknown[] = ["kvraft", PROTOCOL_VERSION, ...names, maxFrameBytes, nonce, engine];
    return encode(whole.with(at, junk));
  });
  const junk = fc.oneof(
    fields,
    fc.uint8Array({ maxLength: 60 }),
    plainData.map((value) => encode(value)),
    damaged,
  );
  holds(
    fc.property(junk, (bytes) => {
      for (const decode of [
        decodeHello,
        decodeChallenge,
        decodeWelcome,
        (body: Uint8Array) => decodeRefusal(body, "x"),
      ]) {
        const result = outcome(() => decode(bytes));
        if (!(result instanceof Error) || result instanceof RefusedError) continue;
        expect(result).toBeInstanceOf(FrameError);
      }
    }),
    1500,
  );
});
