import { expect } from "vitest";

import {
  checkPlan,
  generateShow,
  runPlan,
  type Action,
  type Intervention,
  type Plan,
  type ClusterEvent,
  type ClusterEventOf,
  type ClusterEventType,
} from "../../../tools/sweep/index.js";

/** Three servers and two clients without any fault, for four seconds. */
export const quiet: Plan = generateShow({ seed: 7, servers: 3, clients: 2, chaosMs: 4000, faults: [] });

interface Run {
  readonly events: readonly ClusterEvent[];
  readonly hash: string;
  of: <T extends ClusterEventType>(type: T) => ClusterEventOf<T>[];
}

export async function run(interventions: readonly Intervention[] = []): Promise<Run> {
  const plan = checkPlan(JSON.parse(JSON.stringify({ ...quiet, interventions })));
  const events: ClusterEvent[] = [];
  const { violation, hash } = await runPlan(plan, { observers: [{ any: (event) => void events.push(event) }] });
  expect(violation).toBeNull();
  return { events, hash, of: (type) => events.filter((event) => event.type === type) as never };
}
export const before = await run();
/** The first event after this many milliseconds. */
const seqAt = (ms: number): number => before.events.find(({ atMs }) => atMs >= ms)!.seq;
export const at = (ms: number, action: Action): Intervention => ({ seq: seqAt(ms), action });
export const BOTH = [
  [0, 1],
  [1, 0],
] as const;
