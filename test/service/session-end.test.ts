// @module-tag quick
// A batcher waits for one reply at a time, and the request that ends its session takes that place too.

import { expect, test } from "vitest";

import type { Runtime } from "../../runtime/index.js";
import { Client, Status, type Reply } from "../../service/internal.js";
import { LEAVE } from "../../service/messages.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const SESSION_IDLE_MS = 60_000;

/** Returns a client whose only server replies when the test says so. */
function scriptedClient(runtime: Runtime) {
  const requests: { method: string; resolve: (reply: unknown) => void }[] = [];
  const call = (method: string) => new Promise<never>((resolve) => void requests.push({ method, resolve }));
  return {
    client: new Client<string, number>({ name: "Script", servers: [{ call }], runtime }),
    sent: () => requests.map(({ method }) => method.replace("Script.", "")),
    async replyTo(index: number, reply: Reply) {
      await runtime.clock.sleep(1);
      requests[index].resolve(reply);
      await runtime.clock.sleep(1);
    },
  };
}

test("a client that is asked to leave its session while it closes ends that session once", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { client, sent, replyTo } = scriptedClient(runtime);
    const result = client.submit("last");
    const closed = client.close();
    await replyTo(0, [Status.ok, 0, [7, SESSION_IDLE_MS]]);
    await replyTo(1, [Status.ok, 0, [10], LEAVE]);
    await replyTo(2, [Status.ok, 0, []]);
    expect(sent()).toEqual(["Register", "Request", "EndSession"]);
    expect(await result).toBe(10);
    await closed;
  }));

test("a late reply to the end of a session does not answer the next command", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { client, sent, replyTo } = scriptedClient(runtime);
    const first = client.submit("first");
    await replyTo(0, [Status.ok, 0, [7, SESSION_IDLE_MS]]);
    await replyTo(1, [Status.ok, 0, [10], LEAVE]);
    const second = client.submit("second");
    // The client gives up on EndSession after a second.
    await runtime.clock.sleep(1100);
    await replyTo(3, [Status.ok, 0, [8, SESSION_IDLE_MS]]);
    await replyTo(2, [Status.ok, 0, []]);
    await replyTo(4, [Status.ok, 0, [20]]);
    expect(sent()).toEqual(["Register", "Request", "EndSession", "Register", "Request"]);
    expect([await first, await second]).toEqual([10, 20]);
  }));
