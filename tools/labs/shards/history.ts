// The lab tester's record of a sharded run, for failure reports: the configurations, the steps of each shard's moves,
// and the client operations that are still waiting. Steps are formatted only after a failure, so a passing run pays
// little.

import { getOrMake, seconds, type Clock } from "../../../runtime/index.js";
import type { ShardConfig } from "../../../shards/internal.js";
import { LabError } from "../lab.js";
import { NotLinearizableError } from "../checks/linearizable.js";
import type { Guarantee } from "../guarantees.js";
import { nameOfGroup, type Step } from "./steps.js";

const SHOWN_OWNERS = 6;
const SHOWN_STEPS = 10;
/** Retries repeat a step, so more steps are kept than shown. */
const KEPT_STEPS = 400;

/** A failed check that concerns one shard. */
export class ShardError extends LabError {
  readonly shard: number;

  constructor(shard: number, message: string, broken?: Guarantee) {
    super(`shard ${shard}: ${message}`, broken);
    this.shard = shard;
  }
}

type TimedStep = Step & { readonly at: number };

interface Waiting {
  readonly shard: number;
  readonly call: string;
  readonly since: number;
  /** Describes the last requests of the operation's clerk. */
  readonly requests: () => string[];
}

export class ShardHistory {
  /** The highest number among the stored configurations. */
  newest = 0;
  readonly #clock: Clock;
  readonly #shardOf: (key: string) => number;
  readonly #stored = new Map<number, ShardConfig>();
  #proposed: ShardConfig | undefined;
  readonly #steps = new Map<number, TimedStep[]>();
  readonly #waiting = new Set<Waiting>();
  #lastMoved: number | undefined;

  constructor(clock: Clock, shardOf: (key: string) => number) {
    this.#shardOf = shardOf;
    this.#clock = clock;
  }

  /** Notes a configuration that a controller was asked to change to. */
  noteProposed(config: ShardConfig): void {
    this.#proposed = config;
  }

  /** Notes a configuration that a query returned. @throws LabError if another one had the same number. */
  noteStored(config: ShardConfig): void {
    checkSame(
      getOrMake(this.#stored, config.number, () => structuredClone(config)),
      config,
    );
    this.newest = Math.max(this.newest, config.number);
  }

  step(shard: number, step: Step): void {
    const steps = getOrMake(this.#steps, shard, () => []);
    if (steps.push({ ...step, at: this.#clock.now() }) > 2 * KEPT_STEPS) steps.splice(0, KEPT_STEPS);
    this.#lastMoved = shard;
  }

  /** Tracks a client operation, so that a failure names its shard, also if the operation never returns. */
  async during<T>(shard: number, call: string, result: Promise<T>, requests: () => string[]): Promise<T> {
    const waiting = { shard, call, requests, since: this.#clock.now() };
    this.#waiting.add(waiting);
    try {
      return await result;
    } catch (error) {
      throw error instanceof LabError ? new ShardError(shard, error.message, error.broken) : error;
    } finally {
      this.#waiting.delete(waiting);
    }
  }

  /** Describes the shard of a failed check. For other failures it takes the longest wait, or else the latest move. */
  describe(error: unknown): string[] {
    if (error instanceof ShardError) return this.#describeShard(error.shard);
    if (error instanceof NotLinearizableError) {
      // The history of a key's versions is named "version of KEY".
      const key = error.key.split(" ").at(-1) as string;
      const shard = this.#shardOf(key);
      return [`The key ${key} is in shard ${shard}.`, ...this.#describeShard(shard)];
    }
    const [oldest] = this.#waiting;
    if (oldest && this.#clock.now() - oldest.since >= 1000) {
      const waits = `${oldest.call} on shard ${oldest.shard} has been waiting since ${seconds(oldest.since)} s.`;
      const requests = oldest.requests().map((line) => `  ${line}`);
      if (requests.length > 0) requests.unshift("Its clerk's last requests:");
      return [waits, ...requests, ...this.#describeShard(oldest.shard)];
    }
    return this.#lastMoved === undefined ? [] : this.#describeShard(this.#lastMoved);
  }

  #describeShard(shard: number): string[] {
    const steps = this.#describeSteps(shard);
    return [
      `The owners of shard ${shard}:`,
      ...this.#describeOwners(shard),
      steps.length === 0 ? `No request has moved shard ${shard}.` : `The last steps of its moves:`,
      ...steps,
    ];
  }

  #describeOwners(shard: number): string[] {
    const configs = [...this.#stored.values()].toSorted((a, b) => a.number - b.number);
    const proposed = this.#proposed;
    if (proposed && !this.#stored.has(proposed.number)) configs.push(proposed);
    return configs
      .filter((config, i) => config.shards[shard] !== configs[i - 1]?.shards[shard])
      .slice(-SHOWN_OWNERS)
      .map((config) => {
        const owner = nameOfGroup(config.shards[shard]);
        return `  from configuration ${config.number}${config === proposed ? " (proposed)" : ""}: ${owner}`;
      });
  }

  #describeSteps(shard: number): string[] {
    const latest = new Map<string, { readonly last: TimedStep; readonly count: number }>();
    for (const step of this.#steps.get(shard) ?? []) {
      const action = step.action();
      const count = (latest.get(action)?.count ?? 0) + 1;
      latest.delete(action);
      latest.set(action, { last: step, count });
    }
    return [...latest].slice(-SHOWN_STEPS).map(([action, { last, count }]) => {
      const attempts = count > 1 ? `  (${count} times)` : "";
      return `  ${seconds(last.at).padStart(7)} s  ${action}  ⇒ ${last.outcome()}${attempts}`;
    });
  }
}

/** Checks that two reads of one configuration agree in number, owners, groups and the order of each group's servers. */
export function checkSame(expected: ShardConfig, found: ShardConfig): void {
  const { number } = expected;
  if (found.number !== number) throw new LabError(`got configuration ${found.number}, expected ${number}`, "oneConfig");
  const shard = expected.shards.findIndex((owner, i) => owner !== found.shards[i]);
  if (shard >= 0) {
    const [before, now] = [expected, found].map((config) => nameOfGroup(config.shards[shard]));
    throw new ShardError(shard, `configuration ${number} gave it to ${before}, and now to ${now}`, "oneConfig");
  }
  const [before, now] = [expected, found].map(({ groups }) => {
    return (
      groups
        .map(({ name, servers }) => `${name} (${servers.join(", ")})`)
        .toSorted()
        .join(", ") || "none"
    );
  });
  if (before !== now) {
    throw new LabError(`configuration ${number} had the groups ${before}, and now has ${now}`, "oneConfig");
  }
}
