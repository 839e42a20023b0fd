// The lab tester's helpers for the sharding labs: polling, background tasks, and a check of which shards are served.

import type { Lab } from "../lab.js";
import { ShardError } from "./history.js";

const POLL_MS = 10;
/** The course takes this long a silence as proof that a request gets no answer. */
export const SILENCE_MS = 2000;
/** The time that a set-up step may take, such as an election and some retries on the unreliable network. */
export const GENEROUS_MS = 20_000;

/** Waits at most `ms` for `condition`, and returns whether it holds. */
export async function holdsWithin(lab: Lab, ms: number, condition: () => boolean | Promise<boolean>): Promise<boolean> {
  const deadline = lab.clock.now() + ms;
  while (!(await condition())) {
    if (lab.clock.now() >= deadline) return false;
    await lab.sleep(POLL_MS);
  }
  return true;
}

/** A task that runs beside the test, and whose end the test can poll. */
export interface Task<T> {
  readonly result: Promise<T>;
  isDone(): boolean;
}

export function startTask<T>(lab: Lab, task: () => Promise<T>): Task<T> {
  let isDone = false;
  return { result: lab.spawn(() => task().finally(() => (isDone = true))), isDone: () => isDone };
}

/** A get of one key by a clerk of its own. */
export interface Probe extends Task<void> {
  readonly key: string;
  readonly shard: number;
}

/**
 * Checks that each get is answered if `isServed` accepts its shard. Then waits two more seconds, and checks that no
 * other get has been answered.
 */
export async function checkServed(
  lab: Lab,
  probes: readonly Probe[],
  isServed: (shard: number) => boolean,
): Promise<void> {
  const missing = (): Probe | undefined => probes.find((probe) => isServed(probe.shard) && !probe.isDone());
  if (!(await holdsWithin(lab, GENEROUS_MS, () => missing() === undefined))) {
    const { shard, key } = missing() as Probe;
    throw new ShardError(shard, `get(${key}) got no answer, although the shard's owner is running`, "servesOthers");
  }
  await lab.sleep(SILENCE_MS);
  const answered = probes.find((probe) => !isServed(probe.shard) && probe.isDone());
  if (answered === undefined) return;
  throw new ShardError(
    answered.shard,
    `get(${answered.key}) was answered, although its owner is unreachable`,
    "oneOwner",
  );
}
