/**
 * Measures requests per second over the TCP transport, between two processes on loopback, with 1 and with 256 callers.
 * Requests have about 150 bytes, and replies about 20. It compares coalescing a tick's frames into one write, which is
 * the default, with one write per frame. The rounds alternate, so that other load on the machine affects both.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

import { makeService, Server } from "../labrpc/index.js";
import { realRuntime } from "../runtime/index.js";
import { connectTo, listen } from "../transport/index.js";
import { rateOf, type Rate } from "./lib/figures.js";

const CLUSTER = "bench";
const ROUNDS = 5;
const ROUND_MS = 1000;

async function serve(): Promise<void> {
  const server = new Server();
  server.addService(makeService("Echo", { Call: (args: { n: number }) => ({ n: args.n, ok: true, x: "reply" }) }));
  const options = { runtime: realRuntime(), clusterId: CLUSTER, nodeId: "server", server };
  const coalesced = await listen(options);
  const separate = await listen({ ...options, coalesce: false });
  process.send?.([coalesced.address.port, separate.address.port]);
}

async function round(port: number, coalesce: boolean, inFlight: number): Promise<Rate> {
  const to = { host: "127.0.0.1", port, clusterId: CLUSTER, as: "client" } as const;
  await using end = connectTo({ ...to, runtime: realRuntime(), coalesce });
  await end.ready({ timeoutMs: 5000 });
  const payload = "p".repeat(100);
  let count = 0;
  return await rateOf(inFlight, ROUND_MS, () => end.call("Echo.Call", { n: count++, key: "some-key", payload }));
}

async function main(): Promise<void> {
  const child = fork(fileURLToPath(import.meta.url), ["serve"], { execArgv: process.execArgv });
  const [[coalescing, separate]] = (await once(child, "message")) as [[number, number]];
  for (const inFlight of [1, 256]) {
    await round(coalescing, true, inFlight);
    const results: Record<string, Rate[]> = { "one write a turn": [], "one write a frame": [] };
    for (let i = 0; i < ROUNDS; i++) {
      results["one write a turn"]?.push(await round(coalescing, true, inFlight));
      results["one write a frame"]?.push(await round(separate, false, inFlight));
    }
    for (const [name, rounds] of Object.entries(results)) {
      rounds.sort((a, b) => a.perSecond - b.perSecond);
      const thousands = rounds.map(({ perSecond }) => (perSecond / 1000).toFixed(1));
      console.log(
        `${inFlight} in flight, ${name}: ${thousands[ROUNDS >> 1]} k requests/s median of ${ROUNDS} ` +
          `(${thousands[0]}-${thousands.at(-1)} k), p50 ${rounds[ROUNDS >> 1]?.p50Ms.toFixed(3)} ms`,
      );
    }
  }
  child.kill();
}

await (process.argv[2] === "serve" ? serve() : main());
