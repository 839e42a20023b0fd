import type { Command } from "commander";

import { oneOf, realRuntime, setting, integer } from "../../runtime/index.js";
import { deleteKeys, fillKeys, MAX_KEYS, MIXES, runLoad, type LoadFigures, type LoadPlan } from "./load.js";
import { addCommand, readFlags } from "./command.js";
import { clientFlags, withClient } from "./options.js";
import { Exit, type Outside } from "./outside.js";

const MAX_CLIENTS = 4000;
const MAX_SECONDS = 3600;
const MAX_VALUE_BYTES = 1024 * 1024;
const WARM_UP_PART = 0.2;

const benchFlags = {
  clients: setting(integer(1, MAX_CLIENTS), 64, "<number>", "number of clients; each makes one call after the other"),
  seconds: setting(integer(1, MAX_SECONDS), 5, "<number>", "time to measure, after a fifth of it to warm up"),
  valueBytes: setting(integer(0, MAX_VALUE_BYTES), 256, "<number>", "size of the values in bytes"),
  keys: setting(integer(1, MAX_KEYS), 1000, "<number>", "number of keys"),
  mix: setting(oneOf(MIXES), "mixed", "<mix>", "calls to make; mixed: 9 gets to a put"),
};

/** `kvraft bench`: how fast is the cluster? */
export function benchCommand(program: Command, outside: Outside): void {
  const description = "measure a running cluster; writes keys bench000, bench001, ... and deletes them afterwards";
  const flags = { ...benchFlags, ...clientFlags };
  addCommand(program, outside, { usage: "bench", description, flags }, (texts) => {
    const { clients, ...rest } = readFlags(benchFlags, texts);
    return withClient(texts, outside, async ({ client, limits }) => {
      const { seconds, keys, valueBytes } = rest;
      const plan: LoadPlan = { ...rest, warmUpSeconds: seconds * WARM_UP_PART, patienceMs: limits.timeoutMs };
      if (texts["json"] === undefined) {
        outside.err(`writing ${keys} keys, warming up, then measuring for ${seconds} s ...\n`);
      }
      const clerks = Array.from({ length: clients }, () => client.makeClerk());
      await fillKeys(clerks, plan);
      const figures = await runLoad(clerks, plan, realRuntime());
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
