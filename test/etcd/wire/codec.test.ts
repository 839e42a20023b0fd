import { describe, expect, test } from "vitest";

import { rangeResponseOf } from "../../../etcd/kv-responses.js";
import { REQUEST_LIMITS } from "../../../etcd/wire/decoding.js";
import { GrpcDeframer, JsonDeframer } from "../../../etcd/wire/framing.js";
import { encodeJson } from "../../../etcd/wire/json-encode.js";
import { encodeFrame } from "../../../etcd/wire/protobuf-encode.js";
import { TYPES, type Type } from "../../../etcd/wire/schema.js";
import { etcdRowOf, MAX_TXN_DEPTH, MAX_TXN_STEPS } from "../../../kvraft/internal.js";
import { sizeOf } from "../../../kvraft/store/items.js";
import { toStored } from "../../../kvraft/store/stored-value.js";
import { joined, NO_LIMITS } from "../../harness/process/etcd-client.js";
import { SMALL } from "../../harness/runner/size.js";
import { CODECS, read, sizedTests, TOO_MANY } from "./codec.shared.js";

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

sizedTests(SMALL);
