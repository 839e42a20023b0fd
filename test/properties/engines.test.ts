// @module-tag slow

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { BadMessageError, type ReplicatedLog } from "../../consensus/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { decode, encode, KvraftError, type Runtime } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { cases, FIXED_SEED, SEED } from "../harness/runner/depth.js";
import { outcome } from "./bits.js";
import { StrictStorage, type Subject, SUBJECTS } from "./engines.js";
import { plainData } from "./plain-data.js";
import { holds, holdsAsync } from "./property.js";
import { nonsense } from "./raft-messages.js";

const SILENT: ClientEnd = { call: () => Promise.resolve(null) };

/** Server 0 of three, and what it failed with. */
function start(subject: Subject, runtime: Runtime, peers: readonly ClientEnd[] = [SILENT, SILENT, SILENT]) {
  const storage = new StrictStorage(subject);
  const failures: Error[] = [];
  const onFailure = (error: Error): void => void failures.push(error);
  const server = subject.make({ peers, me: 0, persister: storage, runtime, onFailure });
  void consume(server);
  return { server, storage, failures };
}

async function consume(server: ReplicatedLog): Promise<void> {
  for await (const message of server.applyCh) void message;
}

describe.each(SUBJECTS)("$name", (subject) => {
  const { anyRequest, wire } = subject;
  const methodOf = (type: string): string => [...wire.methods].findLast((row) => row[1] === type)![0];
  const deliver = (server: ReplicatedLog, type: string, args: unknown): unknown =>
    outcome(() => server.service.handlers.get(methodOf(type))!(args));

  /** A peer that complies, but sometimes sends an arbitrary reply instead. */
  function fickle(answers: readonly ({ reply: unknown } | null)[]): ClientEnd {
    let calls = 0;
    return {
      call: async <R>(name: string, args: unknown) => {
        const next = answers[calls++ % answers.length]!;
        if (next !== null) return next.reply as R;
        const type = wire.methods.get(name.slice(name.indexOf(".") + 1))!;
        return wire.encode(subject.obey(wire.decodeRequest(type, args))) as R;
      },
    };
  }

  /** One step: a message arrives from another server, or this server gets a local call. */
  const event = fc.oneof(
    { weight: 4, arbitrary: fc.constantFrom("propose", "read", "compact") },
    { weight: 1, arbitrary: fc.constant("transfer") },
    { weight: 2, arbitrary: anyRequest([1, 2]) },
  );
  const answer = fc.oneof(
    { weight: 3, arbitrary: fc.constant(null) },
    { weight: 2, arbitrary: subject.nearReply.map((reply) => ({ reply: wire.encode(reply) })) },
    { weight: 1, arbitrary: fc.oneof(plainData, nonsense).map((reply) => ({ reply })) },
  );

  test("a server survives any requests and replies, as leader too, and keeps its storage invariants", async () => {
    const reached = { runs: 0, leading: 0, committing: 0, refusing: 0 };
    const events = fc.array(event, { minLength: 1, maxLength: 25, size: "max" });
    // Coverage is asserted for fixed cases, so the simulator's seed is fixed too until the search begins.
    let seed = FIXED_SEED;
    await holdsAsync(
      fc.asyncProperty(events, fc.array(answer, { minLength: 3, maxLength: 12, size: "max" }), (all, answers) =>
        simulate({ seed, limitMs: 60_000 }, async (runtime) => {
          const peers = [SILENT, fickle(answers), fickle(answers.toReversed())];
          const { failures, server, storage } = start(subject, runtime, peers);
          const first = server.status().commitIndex;
          const seen = { leading: 0, committing: 0, refusing: 0 };
          for (const next of all) {
            if (next === "propose") {
              server.start(1);
            } else if (next === "read") {
              server.readBarrier({ timeoutMs: 10 }).catch(() => {});
            } else if (next === "compact") {
              server.snapshot(server.status().appliedIndex, Uint8Array.of(8));
            } else if (next === "transfer") {
              server.transferLeadership(undefined, { timeoutMs: 10 }).catch(() => {});
            } else {
              const { type } = next;
              const reply = deliver(server, type, wire.encode(next));
              if (!(reply instanceof Error)) {
                expect(Array.isArray(reply)).toBe(true);
              } else {
                expect(reply).toBeInstanceOf(KvraftError);
                seen.refusing = 1;
              }
            }
            await runtime.clock.sleep(150);
            const { commitIndex, role } = server.status();
            if (role === "leader") seen.leading = 1;
            if (commitIndex > first + 2) seen.committing = 1;
          }
          expect(failures).toEqual([]);
          expect(server.status().killed).toBe(false);
          server.kill();
          // A server can start from what is stored.
          subject.make({ peers: [SILENT, SILENT, SILENT], me: 0, persister: storage.persister.copy(), runtime }).kill();
          reached.runs++;
          reached.leading += seen.leading;
          reached.committing += seen.committing;
          reached.refusing += seen.refusing;
        }),
      ),
      cases(600),
      () => {
        expect(reached.leading).toBeGreaterThan(reached.runs / 4);
        expect(reached.committing).toBeGreaterThan(reached.runs / 8);
        expect(reached.refusing).toBeGreaterThan(cases(10));
        seed = SEED;
      },
    );
  });
});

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
    await simulate({ seed: SEED }, async (runtime) => {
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

  test("malformed messages are rejected with a typed error: junk, an invalid field, a missing last field", () => {
    const refused = (read: () => unknown): void => expect(outcome(read)).toBeInstanceOf(BadMessageError);
    holds(
      fc.property(request, anyReply, nonsense, fc.nat(), fc.anything(), (message, reply, junk, at, anything) => {
        const asked = wire.encode(message);
        const answered = wire.encode(reply);
        refused(() => wire.decodeRequest(message.type, asked.with(at % asked.length, junk)));
        // Only an optional field may be null.
        const isFine = junk === null && "snapshot" in reply && at % answered.length === answered.length - 1;
        if (!isFine) refused(() => wire.decodeReply(askedBy(reply.type), answered.with(at % answered.length, junk)));
        refused(() => wire.decodeRequest(message.type, asked.slice(0, at % asked.length)));
        for (const read of ["decodeRequest", "decodeReply"] as const) {
          const result = outcome<unknown>(() => wire[read](message.type, anything));
          // A list of integers may be a valid message by chance.
          if (!(result instanceof BadMessageError)) expect(Array.isArray(anything)).toBe(true);
        }
      }),
      1000,
    );
  });
});
