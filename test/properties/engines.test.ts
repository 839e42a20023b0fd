import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import type { ReplicatedLog } from "../../consensus/index.js";
import { decode, encode, KvraftError } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { SMALL } from "../harness/runner/size.js";
import { outcome } from "./bits.js";
import { SUBJECTS } from "./engines.js";
import { sizedTests, start } from "./engines.shared.js";
import { holds, holdsAsync } from "./property.js";
import { nonsense } from "./raft-messages.js";

describe.each(SUBJECTS)("$name", (subject) => {
  const { anyReply, anyRequest, wire } = subject;
  const request = anyRequest([0, 1, 2]);
  const types = [...new Set(wire.methods.values())];
  const methodOf = (type: string): string => [...wire.methods].findLast((row) => row[1] === type)![0];
  /** A request that a reply may answer. */
  const askedBy = (reply: string): string => types.find((type) => `${type}Reply` === reply)!;
  const deliver = (server: ReplicatedLog, type: string, args: unknown): unknown =>
    outcome(() => server.service.handlers.get(methodOf(type))!(args));

  test("every request and reply survives a round trip through the wire format", () => {
    holds(
      fc.property(request, anyReply, (message, reply) => {
        expect(wire.decodeRequest(message.type, decode(encode(wire.encode(message))))).toEqual(message);
        expect(wire.decodeReply(askedBy(reply.type), decode(encode(wire.encode(reply))))).toEqual(reply);
      }),
      1000,
    );
  });

  test("a malformed message is rejected, and leaves the stored state unchanged", async () => {
    const bad: fc.Arbitrary<readonly [type: string, args: unknown]> = fc.oneof(
      fc.tuple(anyRequest([1, 2]), fc.nat(), nonsense).map(([message, at, junk]) => {
        const fields = wire.encode(message);
        return [message.type, fields.with(at % fields.length, junk)] as const;
      }),
      fc.tuple(
        fc.constantFrom(...types),
        fc.anything().filter((args) => !Array.isArray(args)),
      ),
      // The sender is this server itself, or an unknown one.
      anyRequest([0, 3]).map((message) => [message.type, wire.encode(message)] as const),
    );
    await simulate({ seed: 1 }, async (runtime) => {
      const { failures, server, storage } = start(subject, runtime);
      const before = JSON.stringify(storage.load());
      await holdsAsync(
        fc.asyncProperty(bad, async ([type, args]) => {
          expect(deliver(server, type, args)).toBeInstanceOf(KvraftError);
          expect(JSON.stringify(storage.load())).toBe(before);
          expect(failures).toEqual([]);
        }),
        1000,
      );
    });
  });
});

sizedTests(SMALL);
