// @module-tag slow

import { isUtf8 } from "node:buffer";

import * as fc from "fast-check";
import protobuf from "protobufjs/light.js";
import { describe, expect, test } from "vitest";

import { EtcdError } from "../../../etcd/errors.js";
import { rangeResponseOf } from "../../../etcd/kv-responses.js";
import { REQUEST_LIMITS } from "../../../etcd/wire/decoding.js";
import { GrpcDeframer, JsonDeframer } from "../../../etcd/wire/framing.js";
import { encodeJson } from "../../../etcd/wire/json-encode.js";
import { encodeFrame } from "../../../etcd/wire/protobuf-encode.js";
import { type Field, Kind, type Message, type Type, TYPES } from "../../../etcd/wire/schema.js";
import { SLICE_WORK, type Slices } from "../../../etcd/wire/slices.js";
import { etcdRowOf, MAX_TXN_DEPTH, MAX_TXN_STEPS } from "../../../kvraft/internal.js";
import { sizeOf } from "../../../kvraft/store/items/items.js";
import { toStored } from "../../../kvraft/store/items/stored-value.js";
import { crc32 } from "../../../runtime/index.js";
import { joined, NO_LIMITS } from "../../harness/process/etcd-client.js";
import { byDepth, SEED } from "../../harness/runner/depth.js";

const TOO_MANY = "etcdserver: too many operations in txn request";

const int64 = (value: bigint) => (Number.isSafeInteger(Number(value)) ? Number(value) : value);
const bytes = fc.uint8Array({ maxLength: 200, size: "max" });
const text = fc.string({ unit: "binary" });
const SCALARS: Record<number, fc.Arbitrary<unknown>> = {
  [Kind.int]: fc.maxSafeInteger(),
  [Kind.id]: fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n).map(int64),
  [Kind.uid]: fc.bigInt(0n, 2n ** 64n - 1n).map(int64),
  [Kind.bool]: fc.boolean(),
  [Kind.uint32]: fc.nat(2 ** 32 - 1),
  [Kind.enum]: fc.integer({ min: -1, max: 5 }),
  [Kind.key]: bytes.map((key) => Buffer.from(key).toString("latin1")),
  [Kind.value]: fc.oneof(
    text,
    bytes.filter((value) => !isUtf8(value)),
  ),
  [Kind.string]: text,
};

/** Messages as the decoders return them: with every field, and with at most one member of a oneof set. */
function messagesOf(type: Type, depth = 0): fc.Arbitrary<Message> {
  const valuesOf = (field: Field): fc.Arbitrary<unknown> => {
    if (field.isRepeated && depth > 3) return fc.constant([]);
    const one = field.type ? messagesOf(field.type, depth + 1) : (SCALARS[field.kind] as fc.Arbitrary<unknown>);
    return field.isRepeated ? fc.array(one, { maxLength: 2 }) : one;
  };
  const some = (fields: Field[]) =>
    fc.record(Object.fromEntries(fields.map((field) => [field.property, valuesOf(field)])), { requiredKeys: [] });
  const members = type.fields.filter((field) => field.isOneof).map((field) => some([field]));
  const others = some(type.fields.filter((field) => !field.isOneof));
  return fc.tuple(others, fc.oneof(fc.constant({}), ...members)).map(([a, b]) => ({ ...type.defaults, ...a, ...b }));
}

const cases = fc.oneof(
  ...Object.values(TYPES).map((type) =>
    fc.record({ type: fc.constant(type.name), messages: fc.array(messagesOf(type), { minLength: 1, maxLength: 3 }) }),
  ),
);
const typeOf = (name: string): Type => TYPES[name as keyof typeof TYPES];
const chunkSizes = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 });

const CODECS = [
  { name: "protobuf", Deframer: GrpcDeframer, encode: encodeFrame },
  { name: "JSON", Deframer: JsonDeframer, encode: encodeJson },
];

function read(deframer: GrpcDeframer | JsonDeframer, body: Buffer, sizes = [body.length]): Message[] {
  const messages: Message[] = [];
  for (let at = 0, i = 0; at < body.length; i++) {
    deframer.push(body.subarray(at, (at += sizes[i % sizes.length] as number)));
    for (let next = deframer.next(); next !== undefined; next = deframer.next()) messages.push(next);
    if (i % 2 === 0) deframer.retain();
  }
  if (!deframer.isEmpty) throw deframer.truncated();
  return messages;
}

const runs = { seed: SEED + 30, numRuns: byDepth(60, 3000) };

describe.each(CODECS)("$name", ({ Deframer, encode }) => {
  const bodyOf = (type: Type, messages: object[]) => Buffer.concat(messages.map((each) => joined(encode(type, each))));
  const decode = (type: Type, body: Buffer, sizes?: number[]) => read(new Deframer(type, REQUEST_LIMITS), body, sizes);

  test("round-trips every message, in any chunks", () => {
    const property = fc.property(cases, chunkSizes, ({ type, messages }, sizes) => {
      expect(decode(typeOf(type), bodyOf(typeOf(type), messages), sizes)).toEqual(messages);
    });
    fc.assert(property, runs);
  });

  test("refuses a truncated message", () => {
    const property = fc.property(cases, fc.nat(), ({ type, messages }, cut) => {
      const body = bodyOf(typeOf(type), messages.slice(0, 1));
      const part = body.subarray(0, 1 + (cut % (body.length - 1)));
      expect(() => decode(typeOf(type), part)).toThrow("the request ends before");
    });
    fc.assert(property, runs);
  });

  test("throws only EtcdErrors on garbage, whatever the chunks are", () => {
    const noise = fc.oneof(fc.nat(255), fc.constantFrom(...Buffer.from('{}[]",:\\-1e')));
    const edits = fc.array(fc.tuple(fc.nat(), noise), { minLength: 1, maxLength: 6 });
    const property = fc.property(cases, edits, chunkSizes, ({ type, messages }, changes, sizes) => {
      const body = bodyOf(typeOf(type), messages);
      for (const [at, byte] of changes) body[at % body.length] = byte;
      const outcome = (chunks?: number[]): unknown => {
        try {
          return decode(typeOf(type), body, chunks);
        } catch (error) {
          if (!(error instanceof EtcdError)) throw error;
          return error.status;
        }
      };
      expect(outcome(sizes)).toEqual(outcome());
    });
    fc.assert(property, runs);
  });

  test("encodes large lists inside a transaction in bounded slices, between other messages", () => {
    const length = byDepth(5000, 100_000);
    const kvs = Array.from({ length }, (_, i) => ({ key: `k${i}`, modRevision: i }));
    const inner = { responses: [{ responseRange: { kvs, count: length } }, { responsePut: {} }] };
    const txn = { succeeded: true, responses: [{ responseTxn: inner }, { responseDeleteRange: { prevKvs: kvs } }] };
    const slices: Buffer[] = [];
    for (const slice of encode(TYPES.TxnResponse, txn) as Slices) {
      slices.push(slice);
      encode(TYPES.KeyValue, { key: "other" });
    }
    expect(slices.length).toBeGreaterThan(length / 2048);
    expect(Math.max(...slices.map((slice) => slice.length))).toBeLessThan(SLICE_WORK);
    const [decoded] = read(new Deframer(TYPES.TxnResponse, NO_LIMITS), Buffer.concat(slices));
    const summary = JSON.stringify(decoded, (name, value: typeof kvs) =>
      /^(kvs|prevKvs)$/.test(name) ? value.filter((kv, i) => kv.key === `k${i}` && kv.modRevision === i).length : value,
    );
    expect(JSON.parse(summary)).toMatchObject({
      responses: [
        { responseTxn: { responses: [{ responseRange: { kvs: length, count: length } }, { responsePut: {} }] } },
        { responseDeleteRange: { prevKvs: length } },
      ],
    });
  });
});

describe("protobuf", () => {
  const frame = (payload: Buffer | number[]): Buffer => {
    const body = Buffer.concat([Buffer.alloc(5), Buffer.from(payload)]);
    body.writeUInt32BE(payload.length, 1);
    return body;
  };
  const decode = (type: Type, body: Buffer) => read(new GrpcDeframer(type, REQUEST_LIMITS), body)[0];

  test("agrees with protobufjs's own codec", () => {
    const scalars = ["int64", "int64", "uint64", "bool", "int32", "uint32", "bytes", "bytes", "string"];
    const root = new protobuf.Root();
    for (const { name, fields } of Object.values(TYPES)) {
      const type = new protobuf.Type(name);
      for (const { property, number, kind, isRepeated, type: inner } of fields) {
        const rule = isRepeated ? "repeated" : undefined;
        type.add(new protobuf.Field(property, number, inner?.name ?? (scalars[kind] as string), rule));
      }
      root.add(type);
    }
    const property = fc.property(cases, ({ type, messages: [message = {}] }) => {
      const theirs = root.lookupType(type);
      const decoded = theirs.decode(joined(encodeFrame(typeOf(type), message)).subarray(5));
      expect(decode(typeOf(type), frame(Buffer.from(theirs.encode(decoded).finish())))).toEqual(message);
    });
    fc.assert(property, runs);
  });
});

describe("JSON", () => {
  const decode = (type: Type, json: string) => read(new JsonDeframer(type, REQUEST_LIMITS), Buffer.from(json))[0];

  test("throws only EtcdErrors on any value in any field", () => {
    const fields = Object.values(TYPES).flatMap((type) => type.fields.map(({ name }) => [type.name, name] as const));
    const property = fc.property(fc.constantFrom(...fields), fc.json(), ([type, name], json) => {
      try {
        decode(typeOf(type), `{"${name}":${json}}`);
      } catch (error) {
        expect(error).toMatchObject({ status: 3 });
      }
    });
    fc.assert(property, runs);
  });
});

describe.each(CODECS)("$name", ({ Deframer, encode }) => {
  const bodyOf = (type: Type, messages: object[]) => Buffer.concat(messages.map((each) => joined(encode(type, each))));
  const decode = (type: Type, body: Buffer, sizes?: number[]) => read(new Deframer(type, REQUEST_LIMITS), body, sizes);

  test("accepts large transactions, but bounds depth and elements", () => {
    const nested = (levels: number): object => ({
      success: [levels === 1 ? { requestPut: { key: "a" } } : { requestTxn: nested(levels - 1) }],
    });
    const requestPut = { key: "a", value: "b", lease: 1 };
    const wide = (length: number) => ({ success: Array.from({ length }, () => ({ requestPut })) });
    const send = (txn: object) => () => decode(TYPES.TxnRequest, bodyOf(TYPES.TxnRequest, [txn]));
    expect(send(nested(MAX_TXN_DEPTH))).not.toThrow();
    expect(send(wide(Deframer === GrpcDeframer ? MAX_TXN_STEPS : 2000))).not.toThrow();
    expect(send(nested(MAX_TXN_DEPTH + 2))).toThrow(TOO_MANY);
    expect(send({ compare: Array.from({ length: MAX_TXN_STEPS + 1 }, () => ({})) })).toThrow(TOO_MANY);
  });

  test("encodes the items of a large range as it does their rows", () => {
    const values = ["", "v", "é".repeat(100), Uint8Array.of(255, 0), toStored("é".repeat(9000), 18_000)];
    const leases = [0, 127, 2 ** 53 - 1, -1, 2n ** 62n, -(2n ** 62n)];
    const items = Array.from({ length: 200 }, (_, i) => {
      const value = values[i % values.length]!;
      const numbers = { version: 2 ** (i % 40), base: 0, created: i, modified: 2 ** (i % 50) };
      return { key: "\xff".repeat(1 + i), value, bytes: sizeOf(value), lease: leases[i % leases.length]!, ...numbers };
    });
    for (const keysOnly of [false, true]) {
      const rows = items.map((item) => etcdRowOf(item, keysOnly));
      const [lazy, plain] = [[1, null, true, 7, { items, keysOnly }] as const, [1, rows, true, 7] as const].map(
        (result) =>
          bodyOf(TYPES.TxnResponse, [{ responses: [{ responseRange: rangeResponseOf({ revision: 1 }, result) }] }]),
      );
      expect(lazy!.equals(plain!)).toBe(true);
    }
  });

  test("encodes shared events for each watcher, and values beyond the scratch buffer", () => {
    const [a, b, large] = ["a", "b", "é".repeat(400_000)].map((value) => [{ kv: { value } }]);
    const responses = [a, a, a, b, a, large, b, b, b].map((events, watchId) => ({ watchId, events }));
    const body = bodyOf(TYPES.WatchResponse, responses);
    expect(read(new Deframer(TYPES.WatchResponse, NO_LIMITS), body)).toMatchObject(responses);
  });
});

describe("protobuf", () => {
  const frame = (payload: Buffer | number[]): Buffer => {
    const body = Buffer.concat([Buffer.alloc(5), Buffer.from(payload)]);
    body.writeUInt32BE(payload.length, 1);
    return body;
  };
  const decode = (type: Type, body: Buffer) => read(new GrpcDeframer(type, REQUEST_LIMITS), body)[0];

  test("sends a long value without a copy, between other messages that fail", () => {
    const value = new Uint8Array(SLICE_WORK + 9).fill(255).subarray(4, -4);
    const kv = { key: "k", value, lease: 7 };
    for (const [type, response] of [
      [TYPES.RangeResponse, { kvs: [kv, { key: "l", value: "short" }, kv], count: 3 }],
      [TYPES.WatchResponse, { events: [{ kv, prevKv: kv }] }],
    ] as const) {
      const slices: Buffer[] = [];
      for (const slice of encodeFrame(type, response) as Slices) {
        slices.push(slice);
        expect(() => encodeFrame(TYPES.KeyValue, { key: "other", lease: -0.5 })).toThrow(RangeError);
      }
      expect(slices.filter(({ buffer }) => buffer === value.buffer)).toHaveLength(2);
      const summaryOf = (message: unknown): unknown =>
        JSON.parse(JSON.stringify(message, (_, part) => (part instanceof Uint8Array ? crc32(part) : part)));
      const [decoded] = read(new GrpcDeframer(type, NO_LIMITS), Buffer.concat(slices));
      expect(summaryOf(decoded)).toMatchObject(summaryOf(response) as object);
    }
  });

  test("refuses a large or compressed message by its header", () => {
    expect(() => decode(TYPES.Empty, Buffer.from([0, 0, 0x18, 0, 1]))).toThrow("etcdserver: request is too large");
    expect(() => decode(TYPES.Empty, Buffer.from([1, 0, 0, 0, 9]))).toThrow(expect.objectContaining({ status: 12 }));
  });

  test("skips unknown fields, but no groups, and not without limit", () => {
    expect(decode(TYPES.LeaseRequest, frame([0x12, 1, 7, 0x18, 3, 8, 4]))).toEqual({ id: 4 });
    expect(() => decode(TYPES.Empty, frame(Buffer.alloc(1 << 20, 0x0b)))).toThrow("wrong wire type 3");
    expect(() => decode(TYPES.Empty, frame(Buffer.alloc(1 << 20, 8)))).toThrow(TOO_MANY);
  });

  test("keeps the last member of a oneof, and clamps integers that are not ids", () => {
    const request = decode(TYPES.WatchRequest, frame([0x0a, 0, 0x1a, 0]));
    expect(request).toEqual({ createRequest: null, cancelRequest: null, progressRequest: {} });
    const grant = joined(encodeFrame(TYPES.LeaseGrantRequest, { ttl: -(2n ** 60n), id: 2n ** 60n }));
    expect(decode(TYPES.LeaseGrantRequest, grant)).toEqual({ ttl: -Number.MAX_SAFE_INTEGER, id: 2n ** 60n });
  });
});

describe("JSON", () => {
  const decode = (type: Type, json: string) => read(new JsonDeframer(type, REQUEST_LIMITS), Buffer.from(json))[0];

  test("bounds depth and values before it parses", () => {
    expect(() => decode(TYPES.Empty, `{"a":${"[".repeat(100)}`)).toThrow(TOO_MANY);
    expect(() => decode(TYPES.Empty, `{"a":[${"0,".repeat(100_000)}`)).toThrow(TOO_MANY);
  });

  test("spells a response as etcd does", () => {
    const response = { header: { memberId: 2n ** 64n - 1n }, id: -1, ttl: 0, grantedTtl: 5, keys: ["\xff"] };
    expect(joined(encodeJson(TYPES.LeaseTimeToLiveResponse, response)).toString()).toBe(
      '{"header":{"member_id":"18446744073709551615"},"ID":"-1","grantedTTL":"5","keys":["/w=="]}',
    );
  });

  test("accepts bare 64-bit integers, camelCase, enum numbers, nulls and unknown fields", () => {
    const json = `{"lease": -9223372036854775807, "rangeEnd":"Y\\nQ==", "target":4, "result":"LESS", "key":null,
      "retry":[0.12345678901234567, 12345678901234567e2, "\\\\\\"}"], "__proto__":{"version":1}}`;
    const compare = { lease: 1n - 2n ** 63n, rangeEnd: "a", target: 4, result: 2 };
    expect(decode(TYPES.Compare, json)).toEqual({ ...TYPES.Compare.defaults, ...compare });
  });

  test.each([
    ['{"key":"foo"}', 'key must be base64, not "foo"'],
    ['{"key":"Y!=="}', "key must be base64"],
    ['{"key":5}', "key must be a string, not 5"],
    ['{"limit":1.5}', "limit must be a 64-bit integer"],
    ['{"limit":9223372036854775808}', "limit must be a 64-bit integer"],
    ['{"sort_order":"UP"}', "sort_order must be one of NONE, ASCEND, DESCEND"],
    ['{"keys_only":"yes"}', "keys_only must be true or false"],
    ["key=foo", "a request must be an object"],
    ["{key}", "invalid JSON"],
  ])("refuses %s", (json, message) => {
    expect(() => decode(TYPES.RangeRequest, json)).toThrow(message);
  });
});
