// The lab tester's wrapper around the shard controller of the labs 5A to 5C, which moves shards between groups.

import type { ShardConfig } from "../../../shards/internal.js";
import { describeData } from "../../../sim/describe.js";
import { LabError } from "../lab.js";
import { CONFIG_STORE, type Request, type ShardClient } from "./client.js";
import type { ShardCtrler } from "./contract.js";
import type { ShardHistory } from "./history.js";

/** Notes each request of `client` that has a numeric field `shard` as a step of that shard's move. */
export function noteSteps(client: ShardClient, sender: string, history: ShardHistory): void {
  client.listeners.push((request) => {
    const { group, method, args } = request;
    const shard = (args as { shard?: unknown } | null)?.shard;
    if (typeof shard !== "number") return;
    history.step(shard, {
      action: () => `${sender} → group ${group}  ${method.slice(method.indexOf(".") + 1)} ${summarize(args, method)}`,
      outcome: () => (request.reply ? summarize(request.reply, method) : "no reply"),
    });
  });
}

/** Returns a line for each distinct request and outcome. */
export function describeRequests(requests: readonly Request[]): string[] {
  const lines = requests.map(({ group, method, reply }) => {
    const receiver = group === CONFIG_STORE ? group : `group ${group}`;
    return `${receiver}  ${method.slice(method.indexOf(".") + 1)}  ⇒ ${reply ? summarize(reply, method) : "no reply"}`;
  });
  return [...new Set(lines)];
}

/**
 * Formats a message on one line. It shows only the length of a list, and omits a field that repeats the method's name.
 */
function summarize(message: unknown, method: string): string {
  const fields = Object.entries(message as object)
    .filter(([, value]) => typeof value !== "string" || !method.endsWith(`.${value}`))
    .map(([name, value]) => `${name}: ${Array.isArray(value) ? `${value.length} items` : describeData(value, 20)}`);
  return `{${fields.join(", ")}}`;
}

/**
 * A controller under test. The configurations that it returns are checked, and its requests are noted for failure
 * reports.
 */
export class LabController implements ShardCtrler {
  readonly client: ShardClient;
  readonly #controller: ShardCtrler;
  readonly #history: ShardHistory;

  constructor(controller: ShardCtrler, client: ShardClient, history: ShardHistory) {
    this.client = client;
    this.#controller = controller;
    this.#history = history;
    noteSteps(client, `controller ${client.number}`, history);
  }

  initConfig(config: ShardConfig): Promise<void> {
    this.#history.noteStored(config);
    return this.client.whileAlive(this.#controller.initConfig(structuredClone(config)));
  }

  async query(): Promise<ShardConfig> {
    const { newest } = this.#history;
    const config = await this.client.whileAlive(this.#controller.query());
    if (!Array.isArray((config as Partial<ShardConfig> | undefined)?.shards)) {
      const found = describeData(config, 60);
      throw new LabError(`query() returned ${found}, expected a ShardConfig; pass the stored value to JSON.parse`);
    }
    if (config.number < newest) {
      throw new LabError(`the current configuration went back from number ${newest} to ${config.number}`, "oneConfig");
    }
    this.#history.noteStored(config);
    return config;
  }

  changeConfigTo(config: ShardConfig): Promise<void> {
    this.#history.noteProposed(config);
    return this.client.whileAlive(this.#controller.changeConfigTo(structuredClone(config)));
  }

  initController(): Promise<void> {
    return this.client.whileAlive(this.#controller.initController());
  }
}
