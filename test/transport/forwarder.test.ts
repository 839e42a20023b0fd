import { expect, test } from "vitest";

import { simulate, type SimRuntime } from "../../sim/index.js";
import { Forwarder } from "../../transport/forwarder.js";
import { ConnectionBudget, type NodeEnd } from "../../transport/index.js";
import { resolveEndpoint } from "../../transport/settings.js";
import { SEED } from "../harness/runner/depth.js";

const CLIENT = {
  claim: { role: "client", name: "web", address: "c0:1", verifier: null },
  holder: "web",
  mayUseReserve: false,
  canVouch: () => true,
} as const;

/** Returns a forwarder whose budget allows `clients` connections, and the events of its requests and upstreams. */
function forwarderWith(runtime: SimRuntime, clients: number) {
  const events: string[] = [];
  const upstream = { send: () => events.push("sent"), close: () => events.push("closed") };
  const peer = { isResponsive: true, bootId: "boot", connectFor: () => upstream } as unknown as NodeEnd;
  const budget = new ConnectionBudget({ clients, setBy: "maxConnections", reserve: 0, handshakes: 0 });
  const forwarder = new Forwarder(resolveEndpoint({ runtime, clusterId: "c" }), () => peer, CLIENT, budget);
  const send = (method = "Test.Echo"): void =>
    forwarder.send("2", method, new Uint8Array(1), (reply) => events.push(reply === null ? "failed" : "replied"));
  return { forwarder, budget, events, send };
}

test("a request fails at once if its method is too long, or if the budget has no room for its connection", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { forwarder, events, send } = forwarderWith(runtime, 0);
    send("x".repeat(65_536));
    expect(events.splice(0)).toEqual(["failed"]);
    send();
    expect(events).toEqual(["closed", "failed"]);
    forwarder.close();
  }));

test("a client that is evicted to make room for its own upstream connection leaves nothing in the budget", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { forwarder, budget, events, send } = forwarderWith(runtime, 1);
    budget.admit({ evict: () => forwarder.close(), unusedSinceMs: () => 0 }, CLIENT.holder);
    send();
    expect(events).not.toContain("sent");
    expect([events.at(-1), budget.used]).toEqual(["failed", 0]);
  }));
