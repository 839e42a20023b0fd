// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { OpKind, startKVServer } from "../../kvraft/internal.js";
import { InvalidArgumentError } from "../../runtime/index.js";
import { Status, type Reply as ServiceReply } from "../../service/internal.js";
import { simulate } from "../../sim/index.js";
import { Persister } from "../../storage/index.js";
import { plainData } from "./plain-data.js";
import { SEED } from "../harness/runner/depth.js";
import { holdsAsync } from "./property.js";
import { nonsense } from "./raft-messages.js";

const word = fc.string({ maxLength: 5 });
const token = fc.constant("t".repeat(22));
const wellFormed = fc.tuple(
  fc.nat(4),
  token,
  fc.nat(6),
  fc.array(
    fc.oneof(
      fc.tuple(fc.constant(OpKind.put), word, word),
      fc.tuple(fc.constant(OpKind.append), word, word),
      fc.tuple(fc.constant(OpKind.delete), word),
      fc.tuple(fc.constant(OpKind.putIf), word, word, fc.nat(3)),
      fc.constant(null),
    ),
    { minLength: 1, maxLength: 4 },
  ),
);
/** Nearly a request: one field or one field of one write is anything. */
const nearly = fc
  .tuple(wellFormed, fc.oneof(plainData, nonsense), fc.nat(20), fc.boolean())
  .map(([args, junk, at, isInside]): unknown => {
    const slots = args[3];
    const slot = slots[at % slots.length];
    if (!isInside || !slot) return (args as unknown[]).with(at % 4, junk);
    return (args as unknown[]).with(
      3,
      slots.with(at % slots.length, (slot as unknown[]).with(at % slot.length, junk) as never),
    );
  });
const kvCall = fc.record({
  method: fc.constantFrom("Request", "Request", "Request", "Ask", "EndSession", "Register"),
  args: fc.oneof(
    { weight: 2, arbitrary: nearly },
    { weight: 2, arbitrary: wellFormed },
    fc.tuple(token),
    fc.tuple(fc.nat(4), token),
    fc.tuple(fc.array(word)),
    plainData,
    nonsense,
  ),
});

/** What follows the kind of a write. */
const SHAPES: Readonly<Record<number, readonly ("text" | "value" | "count")[]>> = {
  [OpKind.put]: ["text", "value"],
  [OpKind.append]: ["text", "text"],
  [OpKind.delete]: ["text"],
  [OpKind.putIf]: ["text", "value", "count"],
};

function isCountFrom(least: number, value: unknown): boolean {
  return typeof value === "number" && value >= least && value % 1 === 0 && value <= Number.MAX_SAFE_INTEGER;
}

const isToken = (value: unknown): boolean => typeof value === "string" && value.length === 22;

function isGoodSlot(slot: unknown): boolean {
  if (slot === null) return true;
  const [kind, ...fields] = Array.isArray(slot) ? (slot as unknown[]) : [];
  const shape = typeof kind === "number" ? SHAPES[kind] : undefined;
  if (shape?.length !== fields.length) return false;
  return shape.every((type, i) => {
    const field = fields[i];
    if (type === "count") return isCountFrom(0, field);
    return typeof field === "string" || (type === "value" && field instanceof Uint8Array);
  });
}

const isFilled = (list: unknown): list is unknown[] => Array.isArray(list) && list.length > 0;

/** An independent oracle, written from the protocol's definition and not from the code under test. */
function isGood(method: string, args: unknown): boolean {
  if (!Array.isArray(args)) return false;
  const [first, second, seq, slots] = args as unknown[];
  if (method === "Ask") return isFilled(first) && first.every((key) => typeof key === "string");
  if (method === "Register") return args.length === 1 && isToken(first);
  if (method === "EndSession") return args.length === 2 && isCountFrom(1, first) && isToken(second);
  const numbers = isCountFrom(1, first) && isToken(second) && isCountFrom(1, seq);
  return args.length === 4 && numbers && isFilled(slots) && slots.every(isGoodSlot);
}

test("the key/value service survives any request, and rejected requests do not reach the log", async () => {
  await holdsAsync(
    fc.asyncProperty(fc.array(kvCall, { minLength: 1, maxLength: 12, size: "max" }), (calls) =>
      simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
        const persister = new Persister();
        const failures: Error[] = [];
        const server = startKVServer({
          servers: [{ call: () => Promise.resolve(null) }],
          me: 0,
          persister,
          maxRaftState: -1,
          runtime,
          onFailure: (error) => void failures.push(error),
        });
        const ask = async (method: string, args: unknown): Promise<ServiceReply> =>
          (await server.service.handlers.get(method)!(args)) as ServiceReply;
        while (!server.raft.getState().isLeader) await runtime.clock.sleep(100);
        for (const { method, args } of calls) {
          const bytes = persister.raftStateSize();
          const reply = await ask(method, args).catch((error: Error) => error);
          // A malformed command in a well-formed request is denied alone.
          const isDenied = !(reply instanceof Error) && reply[0] === Status.denied && /malformed/.test(String(reply));
          expect(isDenied || reply instanceof Error).toBe(!isGood(method, args));
          if (!isDenied && !(reply instanceof Error)) continue;
          expect(isDenied || reply instanceof InvalidArgumentError).toBe(true);
          expect(persister.raftStateSize()).toBe(bytes);
        }
        expect(failures).toEqual([]);
        expect((await ask("Register", ["t".repeat(22)]))[0]).toBe(Status.ok);
        server.kill();
      }),
    ),
    150,
  );
});
