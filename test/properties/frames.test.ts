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
import { plainData } from "./plain-data.js";
import { holds } from "./property.js";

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
