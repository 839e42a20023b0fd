// @module-tag slow
// No argument is dropped silently: every public call that takes options refuses an unknown one, a misspelling of each
// of them, a number and a function. If you add such a call, check its options with `checkOptions`, and add a row to
// options-table.ts.

import net from "node:net";

import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { CALLS } from "../../kvraft/client/call-table.js";
import { KvraftError } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";
import { CALL_SAMPLES } from "../harness/samples.js";
import { findCallsWithOptions } from "./option-calls.js";
import { EXEMPT, TABLE, type Call } from "./options-table.js";

/** A `close` ignores what it does not understand, because programs pass it as a callback (kvraft/contract/holders). */
const isClose = (name: string): boolean => name.endsWith(".close");

const calls = new Map([...findCallsWithOptions()].filter(([name]) => !isClose(name)));

beforeAll(() => {
  // A call that drops its options falls back to its defaults, and those must not reach a real address.
  const refuse = (): never => {
    throw new Error("the call used a real socket");
  };
  vi.spyOn(net.Socket.prototype, "connect").mockImplementation(refuse);
  vi.spyOn(net.Server.prototype, "listen").mockImplementation(refuse);
});
afterAll(() => void vi.restoreAllMocks());

/** Returns the message with which the call refuses the options, or else what it does instead. */
async function outcomeOf(call: Call, options: unknown): Promise<string> {
  try {
    const result = await call(options as never);
    // An iterator may report the error on its first step.
    await (result as Partial<AsyncIterable<unknown>> | undefined)?.[Symbol.asyncIterator]?.().next();
    return "accepted";
  } catch (error) {
    const isRefusal = error instanceof KvraftError && ["INVALID_ARGUMENT", "CONFIG"].includes(error.code);
    return isRefusal ? `refused: ${error.message}` : `failed: ${String(error)}`;
  }
}

test("the table has a row for each call that takes options, and no other", () => {
  // test/kvraft/samples.test.ts reports a method of the Clerk that has no sample.
  const unsampled = Object.keys(CALLS).flatMap((name) => (name in CALL_SAMPLES ? [] : `Clerk.${name}`));
  const listed = [...Object.keys(TABLE), ...EXEMPT, ...unsampled];
  expect(listed.sort(), "add the new call to options-table.ts").toEqual([...calls.keys()].sort());
});

test("every call refuses a number, a function, an unknown option and a misspelling of each of its options", async () => {
  const problems: string[] = [];
  for (const [name, prepare] of Object.entries(TABLE)) {
    const attempts = [
      { options: 5000, says: /^refused/ },
      { options: () => {}, says: /^refused/ },
      { options: { whatever: 1 }, says: /^refused: .*\bwhatever\b/ },
      // The error must suggest the right name, which also shows that the call knows every option of its type.
      ...(calls.get(name) ?? []).map((option) => ({
        options: { [option + option.at(-1)]: 1 },
        says: new RegExp(`^refused: .*\\b${option}\\b`),
      })),
    ];
    await simulate({ seed: SEED }, async (runtime) => {
      const call = await prepare(runtime);
      for (const { options, says } of attempts) {
        const waiting = runtime.clock.sleep(100).then(() => "accepted, and still waiting");
        const outcome = await Promise.race([outcomeOf(call, options), waiting]);
        if (!says.test(outcome)) problems.push(`${name} with ${JSON.stringify(options) ?? "a function"}: ${outcome}`);
      }
    }).catch((error: unknown) => problems.push(`${name} cannot be prepared: ${String(error)}`));
  }
  expect(problems).toEqual([]);
});
