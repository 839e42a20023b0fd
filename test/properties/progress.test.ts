// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { FollowerProgress } from "../../raft/core/progress.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { holds } from "./property.js";

const SNAPSHOT = { index: 5, term: 1, members: [0, 1, 2], data: new SnapshotBlob([new Uint8Array(3)]) };

/** The operations of a leader on one follower's progress. Indexes are relative, so that all of them are valid. */
type Step =
  | { readonly type: "send"; readonly entries: number; readonly bytes: number }
  | { readonly type: "acknowledge"; readonly share: number }
  | { readonly type: "replicate" | "snapshot" | "retreat" }
  | { readonly type: "probe"; readonly at: number };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ type: fc.constant("send"), entries: fc.nat(3), bytes: fc.nat(60) }) },
  // The position is relative to everything ever sent, and 0 stands for a stale reply.
  { weight: 4, arbitrary: fc.record({ type: fc.constant("acknowledge"), share: fc.integer({ min: 0, max: 4 }) }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constantFrom("replicate", "snapshot", "retreat") }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("probe"), at: fc.nat(30) }) },
);

interface Sent {
  readonly seq: number;
  readonly lastIndex: number;
  readonly bytes: number;
  readonly at: number;
}

test("the in-flight window stays within its limit, matchIndex < nextIndex, and matchIndex never falls", () => {
  const limits = fc.record({ messages: fc.integer({ min: 1, max: 5 }), bytes: fc.integer({ min: 1, max: 150 }) });
  holds(
    fc.property(limits, fc.array(step, { maxLength: 60 }), fc.nat(10), (limit, steps, logEnd) => {
      const progress = new FollowerProgress(1, logEnd + 1, 0);
      let inflight: Sent[] = [];
      let farthest = logEnd;
      for (const [now, { type, ...rest }] of steps.entries()) {
        const { matchIndex } = progress;
        const fields = rest as { entries: number; bytes: number; share: number; at: number };
        switch (type) {
          case "send": {
            const messages = progress.state === "replicate" ? limit.messages : 1;
            const bytes = inflight.reduce((sum, sent) => sum + sent.bytes, 0);
            const isFree = inflight.length < messages && (inflight.length === 0 || bytes < limit.bytes);
            expect(progress.canSend(limit.messages, limit.bytes)).toBe(isFree);
            if (!isFree) break;
            if (progress.state === "snapshot") {
              progress.sentChunk(now, fields.bytes, now);
              // No entry that the follower acknowledges says anything of a chunk.
              inflight.push({ seq: now, lastIndex: Infinity, bytes: fields.bytes, at: now });
              break;
            }
            const lastIndex = progress.nextIndex - 1 + fields.entries;
            progress.sent({ seq: now, firstIndex: 1, lastIndex, bytes: fields.bytes, sentAt: now });
            inflight.push({ seq: now, lastIndex, bytes: fields.bytes, at: now });
            farthest = Math.max(farthest, lastIndex);
            if (progress.state === "replicate") expect(progress.nextIndex).toBeGreaterThan(lastIndex);
            break;
          }
          case "acknowledge": {
            const index = Math.floor((farthest * fields.share) / 4);
            expect(progress.acknowledge(index)).toBe(index > matchIndex);
            // Answers come in the order of sending, as a rule; one answer confirms all that were sent before it.
            while (inflight.length > 0 && inflight[0]!.lastIndex <= index) inflight.shift();
            expect(progress.matchIndex).toBe(Math.max(matchIndex, index));
            break;
          }
          case "probe":
            progress.becomeProbe(fields.at);
            expect(progress.nextIndex).toBe(Math.max(fields.at, matchIndex + 1));
            inflight = [];
            break;
          case "replicate":
            progress.becomeReplicate();
            expect(progress.nextIndex).toBe(matchIndex + 1);
            inflight = [];
            break;
          case "snapshot":
            progress.becomeSnapshot(SNAPSHOT);
            expect(progress).toMatchObject({ state: "snapshot", offset: 0 });
            inflight = [];
            break;
          case "retreat":
            progress.retreat();
            inflight = [];
            break;
        }
        expect(progress.matchIndex).toBeGreaterThanOrEqual(matchIndex);
        expect(progress.nextIndex).toBeGreaterThan(progress.matchIndex);
        expect(progress.inflightMessages).toBe(inflight.length);
        expect(progress.inflightMessages).toBeLessThanOrEqual(limit.messages);
        expect(progress.inflightBytes).toBe(inflight.reduce((sum, sent) => sum + sent.bytes, 0));
        // The last one may go beyond the limit, or one that is larger than all of it could never be sent.
        const before = inflight.slice(0, -1).reduce((sum, sent) => sum + sent.bytes, 0);
        expect(before).toBeLessThan(limit.bytes);
        expect(progress.oldestSentAt).toBe(inflight[0]?.at ?? Infinity);
        for (let seq = 0; seq <= now; seq++) {
          expect(progress.isInflight(seq)).toBe(inflight.some((sent) => sent.seq === seq));
        }
        expect(progress.snapshot === null).toBe(progress.state !== "snapshot");
      }
    }),
    200,
  );
});
