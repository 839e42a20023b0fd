import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import type { ReplicatedLog } from "../../consensus/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { KvraftError, type Runtime } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import type { Size } from "../harness/runner/size.js";
import { outcome } from "./bits.js";
import { StrictStorage, SUBJECTS, type Subject } from "./engines.js";
import { plainData } from "./plain-data.js";
import { holdsAsync, isWholeRun } from "./property.js";
import { nonsense } from "./raft-messages.js";

const SILENT: ClientEnd = { call: () => Promise.resolve(null) };

/** Server 0 of three, and what it failed with. */
export function start(subject: Subject, runtime: Runtime, peers: readonly ClientEnd[] = [SILENT, SILENT, SILENT]) {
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

export function sizedTests(size: Size): void {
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
      await holdsAsync(
        fc.asyncProperty(events, fc.array(answer, { minLength: 3, maxLength: 12, size: "max" }), (all, answers) =>
          simulate({ seed: 1, limitMs: 60_000 }, async (runtime) => {
            const peers = [SILENT, fickle(answers), fickle(answers.toReversed())];
            const { failures, server, storage } = start(subject, runtime, peers);
            const first = server.status().commitIndex;
            const seen = { leading: 0, committing: 0, refusing: 0 };
            for (const next of all) {
              if (next === "propose") server.start(1);
              else if (next === "read") server.readBarrier({ timeoutMs: 10 }).catch(() => {});
              else if (next === "compact") server.snapshot(server.status().appliedIndex, Uint8Array.of(8));
              else if (next === "transfer") server.transferLeadership(undefined, { timeoutMs: 10 }).catch(() => {});
              else {
                const { type } = next;
                const reply = deliver(server, type, wire.encode(next));
                if (!(reply instanceof Error)) expect(Array.isArray(reply)).toBe(true);
                else {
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
            subject
              .make({ peers: [SILENT, SILENT, SILENT], me: 0, persister: storage.persister.copy(), runtime })
              .kill();
            reached.runs++;
            reached.leading += seen.leading;
            reached.committing += seen.committing;
            reached.refusing += seen.refusing;
          }),
        ),
        size.count(600),
        size.firstSeed,
      );
      if (!isWholeRun) return;
      expect(reached.leading).toBeGreaterThan(reached.runs / 4);
      expect(reached.committing).toBeGreaterThan(reached.runs / 8);
      expect(reached.refusing).toBeGreaterThan(size.count(10));
    });
  });
}
