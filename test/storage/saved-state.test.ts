import * as fc from "fast-check";
import { expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";
import { Persister } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";

const logOf = (length: number) => Array.from({ length }, (_, term) => ({ term, command: { list: [term] } }));

const value = fc.oneof(
  fc.constantFrom(0, -0, NaN, null, "", "é", 2n ** 60n),
  fc.uint8Array({ maxLength: 2 }),
  fc.array(fc.nat(1), { maxLength: 2 }),
  fc.dictionary(fc.constantFrom("0", "a", "b"), fc.nat(1)),
);

const CHANGES: ((log: ReturnType<typeof logOf>, at: number, item: unknown) => unknown)[] = [
  (log, _, command) => log.push({ term: 1, command }),
  (log, at, item) => (log[at].command = item),
  (log, at, item) => log[at].command?.list?.push(item),
  (log, at) => delete log[at].term,
  (log, at) => log[at].command instanceof Uint8Array && log[at].command.fill(7),
  (log) => log.shift(),
];

test(
  "a saved state has the content and the size of its plain encoding, also after changes in place",
  { tags: "slow" },
  () => {
    const change = fc.tuple(fc.constantFrom(...CHANGES), fc.nat(2), value);
    fc.assert(
      fc.property(fc.array(change, { maxLength: 12 }), fc.boolean(), (changes, isTuple) => {
        const persister = new Persister();
        const log = logOf(18);
        const state = isTuple ? [3, log] : { term: 3, log };
        persister.save(state);
        for (const [apply, at, item] of changes) {
          const before = decode(encode(state));
          apply(log, at, structuredClone(item));
          expect(persister.readState()).toEqual(before);
          persister.save(state);
          expect([...(persister.load().hardState![0] as Uint8Array)]).toEqual([...encode(state)]);
          expect(persister.raftStateSize()).toBe(persister.copy().raftStateSize());
        }
      }),
      { seed: SEED, numRuns: 60 },
    );
  },
);

test("a state that cannot be encoded is refused with its path, and the last one stays", () => {
  const persister = new Persister();
  const log = logOf(20);
  persister.save({ log });
  log[17].command = undefined;
  expect(() => persister.save({ log })).toThrow("state.log[17].command is undefined");
  expect(persister.readState()).toEqual({ log: logOf(20) });
});
