import { isUtf8 } from "node:buffer";

import * as fc from "fast-check";
import protobuf from "protobufjs/light.js";
import { describe, expect, test } from "vitest";

import { EtcdError } from "../../../etcd/errors.js";
import { REQUEST_LIMITS } from "../../../etcd/wire/decoding.js";
import { GrpcDeframer, JsonDeframer } from "../../../etcd/wire/framing.js";
import { encodeJson } from "../../../etcd/wire/json-encode.js";
import { encodeFrame } from "../../../etcd/wire/protobuf-encode.js";
import { Kind, TYPES, type Field, type Message, type Type } from "../../../etcd/wire/schema.js";
import { SLICE_WORK, type Slices } from "../../../etcd/wire/slices.js";
import { joined, NO_LIMITS } from "../../harness/process/etcd-client.js";
import type { Size } from "../../harness/runner/size.js";

export const TOO_MANY = "etcdserver: too many operations in txn request";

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

export const CODECS = [
  { name: "protobuf", Deframer: GrpcDeframer, encode: encodeFrame },
  { name: "JSON", Deframer: JsonDeframer, encode: encodeJson },
];

export function read(deframer: GrpcDeframer | JsonDeframer, body: Buffer, sizes = [body.length]): Message[] {
  const messages: Message[] = [];
  for (let at = 0, i = 0; at < body.length; i++) {
    deframer.push(body.subarray(at, (at += sizes[i % sizes.length] as number)));
    for (let next = deframer.next(); next !== undefined; next = deframer.next()) messages.push(next);
    if (i % 2 === 0) deframer.retain();
  }
  if (!deframer.isEmpty) throw deframer.truncated();
  return messages;
}

export function sizedTests(size: Size): void {
  const runs = { seed: 30 + size.firstSeed, numRuns: size.isFull ? 3000 : 60 };

  describe.each(CODECS)("$name", ({ Deframer, encode }) => {
    const bodyOf = (type: Type, messages: object[]) =>
      Buffer.concat(messages.map((each) => joined(encode(type, each))));
    const decode = (type: Type, body: Buffer, sizes?: number[]) =>
      read(new Deframer(type, REQUEST_LIMITS), body, sizes);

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
      const length = size.isFull ? 100_000 : 5000;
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
        /^(kvs|prevKvs)$/.test(name)
          ? value.filter((kv, i) => kv.key === `k${i}` && kv.modRevision === i).length
          : value,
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
}
