// @module-tag quick
// `close` waits for a tracked operation, and accepts its calls, except for those that might never be answered.

import { expect, test } from "vitest";

import type { Runtime } from "../../runtime/index.js";
import { Client, Status, type ServiceCallOptions, Method } from "../../service/internal.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const SESSION_IDLE_MS = 60_000;

/** Runs `step` in a tracked operation after `close` was called, and returns its result or the code of its error. */
async function afterClose(runtime: Runtime, step: (client: Client<string, string, string>) => Promise<unknown>) {
  const call = async (method: string, args: unknown) => {
    if (JSON.stringify(args).includes("unanswered")) return new Promise(() => {});
    return [Status.ok, 0, method.endsWith(Method.register) ? [7, SESSION_IDLE_MS] : ["done"]];
  };
  const client = new Client<string, string, string>({ name: "Script", servers: [{ call }], runtime });
  const operation = client.track(() => runtime.clock.sleep(10).then(() => step(client)));
  const [outcome] = await Promise.all([operation.catch(({ code }) => code), client.close()]);
  return outcome;
}

test("close refuses a long poll that a tracked operation begins after it", () =>
  simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
    const options: ServiceCallOptions = { isTracked: true, longPoll: true };
    expect(await afterClose(runtime, (client) => client.query("unanswered", options))).toBe("CLOSED");
  }));

test.each([
  ["query", { isTracked: true }],
  ["query", { isTracked: true, longPoll: false }],
  ["submit", { isTracked: true }],
  ["submit", { isTracked: true, longPoll: true }],
] as const)("close lets a tracked operation finish with %s and %j", (method, options) =>
  simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
    expect(await afterClose(runtime, (client) => client[method]("answered", options))).toBe("done");
  }),
);
