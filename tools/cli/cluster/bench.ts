import type { Command } from "commander";

import { oneOf, realRuntime, setting, integer } from "../../../runtime/index.js";
import { addCommand, readFlags } from "../command.js";
import { clientFlags, withClient } from "../options.js";
import { Exit, type Outside } from "../outside.js";
import { deleteKeys, fillKeys, MAX_KEYS, MIXES, runLoad, type LoadFigures, type LoadPlan } from "./load.js";

const MAX_CLIENTS = 4000;
const MAX_SECONDS = 3600;
const MAX_VALUE_BYTES = 1024 * 1024;
const WARM_UP_FRACTION = 0.2;

const benchFlags = {
  clients: setting(integer(1, MAX_CLIENTS), 64, "<number>", "number of clients; each has one call in flight"),
  seconds: setting(integer(1, MAX_SECONDS), 5, "<seconds>", "duration, after a warm-up of a fifth of it"),
  valueBytes: setting(integer(0, MAX_VALUE_BYTES), 256, "<bytes>", "size of the values"),
  keys: setting(integer(1, MAX_KEYS), 1000, "<number>", "number of keys"),
  mix: setting(oneOf(MIXES), "mixed", "<mix>", "workload; mixed is 90 % gets and 10 % puts"),
};

/** Adds `kvraft bench`, which measures the throughput and latency of a running cluster. */
export function benchCommand(program: Command, outside: Outside): void {
  const flags = { ...benchFlags, ...clientFlags };
  addCommand(program, outside, { name: "bench", flags }, (texts) => {
    const { clients, ...rest } = readFlags(benchFlags, texts);
    return withClient(texts, outside, async ({ client, limits }) => {
      const { seconds, keys, valueBytes } = rest;
      const plan: LoadPlan = { ...rest, warmUpSeconds: seconds * WARM_UP_FRACTION, timeoutMs: limits.timeoutMs };
      if (texts["json"] === undefined) {
        outside.err(`writing ${keys} keys, warming up, then measuring for ${seconds} s ...\n`);
      }
      const clerks = Array.from({ length: clients }, () => client.makeClerk());
      await fillKeys(clerks, plan);
      const figures = await runLoad(clerks, plan, outside.runtime ?? realRuntime());
      await deleteKeys(clerks, plan);
      outside.out(texts["json"] ? `${JSON.stringify({ ...figures, keys, valueBytes })}\n` : `${describe(figures)}\n`);
      return Exit.ok;
    });
  });
}

function describe({ mix, clients, operations, seconds, perSecond, p50Ms, p99Ms, maxMs }: LoadFigures): string {
  const [p50, p99, max] = [p50Ms, p99Ms, maxMs].map((ms) => ms.toFixed(2));
  return (
    `${mix}, ${clients} clients: ${operations} operations in ${seconds} s, ${Math.round(perSecond)}/s; ` +
    `p50 ${p50} ms, p99 ${p99} ms, max ${max} ms`
  );
}
