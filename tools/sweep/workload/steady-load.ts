// Checks latency in a simulated run whose disks stay slow (plan/slow.ts). Gets, puts and puts with a TTL arrive at a
// fixed rate while other keys expire. It is an open loop, so a store that falls behind builds a queue. Each call must
// finish within the time of a fixed number of syncs and round trips.

import type { Clerk } from "../../../kvraft/internal.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";
import type { Plan } from "../plan/plan.js";
import { roundTripMsOf, syncMsOf } from "../plan/slow.js";
import { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import { isRefusal } from "./load.js";

/** No other client has this host number. */
const CLIENT = 998;
const PREFIX = "steady/";
const PERMANENT = `${PREFIX}permanent`;
const LONG_TTL_MS = 3_600_000;
/**
 * The round trips that a call may take. It may wait for its clerk's previous request. Each of the two requests may be
 * forwarded, and wait for the leader's previous round of replication.
 */
const ROUND_TRIPS = 8;
/**
 * The syncs that a write may take. Each of those two requests waits for the sync in progress and for its own, and
 * perhaps for four that begin a log segment.
 */
const WRITE_SYNCS = 12;
/** With the tiny logs of a sweep, each of them may also wait for a snapshot. */
const SNAPSHOT_SYNCS = 8;
/** Covers the timers on a call's way, such as a heartbeat and a client's pause before it tries another server. */
const TIMERS_MS = 500;

interface Call {
  readonly name: string;
  readonly syncs: number;
  readonly send: () => Promise<unknown>;
}

/**
 * Runs the load. It starts over if a leader changes, within the liveness bound. If the leader is hidden from the
 * clients, `updateCuts` cuts them off from the current one.
 */
export async function runSteadyLoad(
  home: SimulatedCluster,
  { everyMs, rounds }: NonNullable<Plan["steadyLoad"]>,
  groups: readonly SimulatedCluster[],
  context: WorkloadContext | null,
  updateCuts?: () => void,
): Promise<void> {
  const { clock, plan } = home;
  const syncMs = Math.max(...groups.map((group) => syncMsOf(group.plan)));
  const networkMs = ROUND_TRIPS * Math.max(...groups.map((group) => roundTripMsOf(group.plan)));
  // A clerk's calls may wait for its earlier writes, so the reader has its own.
  const { clerk: writer } = new ClientProcess(home, CLIENT, 1);
  const { clerk: reader } = new ClientProcess(home, CLIENT - 1, 1);
  const readsLog = groups.some((group) => group.plan.kv.readMode === "log" && group.program === null);
  const takesSnapshots = plan.earlySnapshots === true || groups.some((group) => group.plan.kv.maxRaftState >= 0);
  const writeSyncs = WRITE_SYNCS + (takesSnapshots ? SNAPSHOT_SYNCS : 0);
  const calls = callsOf(reader, writer, readsLog ? writeSyncs : 0, writeSyncs);
  const terms = (): string => groups.map((group) => group.leader()?.kv?.raft.getState().term).join();
  const onError = (error: unknown): void => {
    if (!isRefusal(error) || plan.kv.limits === undefined) home.failBy("the steady load", error);
  };
  const putExpiring = (round: number): Promise<void> => {
    const key = `${PREFIX}${round}`;
    const ttlMs = Math.ceil(2 * syncMs + (round + 1) * everyMs);
    context?.modelOf(key).onTtlCall?.(key, ttlMs, clock.now());
    return writer.put(key, "", { ttlMs }).catch(onError);
  };
  const check = async ({ name, send, syncs }: Call, leaders: string): Promise<void> => {
    const sentAtMs = clock.now();
    await send().catch(onError);
    const tookMs = Math.round(clock.now() - sentAtMs);
    const limitMs = Math.round(syncs * syncMs + networkMs + TIMERS_MS);
    if (tookMs <= limitMs || terms() !== leaders) return;
    const limit = `${syncs} syncs and ${ROUND_TRIPS} round trips allow ${limitMs} ms`;
    home.fail("callsBounded", `${name} took ${tookMs} ms; ${limit}`);
  };

  home.onProgress();
  for (let leaders: string | undefined; leaders !== terms();) {
    const isFirstTry = leaders === undefined;
    // A client takes long to notice a cut. So the cuts precede the warm-up, and a change of leader during it counts
    // too.
    leaders = terms();
    updateCuts?.();
    // The warm-up: these calls find the leader, open the sessions, and wait until it has caught up.
    await Promise.all(calls.map(({ send }) => send().catch(onError)));
    if (isFirstTry) home.onProgress();
    if (leaders !== terms()) continue;

    await Promise.all(Array.from({ length: rounds }, (_, round) => putExpiring(round)));
    const checks: Promise<void>[] = [];
    for (let round = 0; round < rounds && leaders === terms(); round++) {
      for (const call of calls) checks.push(check(call, leaders));
      await clock.sleep(everyMs);
    }
    await Promise.all(checks);
  }
  home.onProgress();
  await writer.deleteRange(PREFIX).catch(onError);
}

function callsOf(reader: Clerk, writer: Clerk, readSyncs: number, writeSyncs: number): Call[] {
  const putWithTtl = (): Promise<void> => writer.put(`${PREFIX}session`, "", { ttlMs: LONG_TTL_MS });
  return [
    { name: "a get of a permanent key", syncs: readSyncs, send: () => reader.get(PERMANENT) },
    { name: "a put with a TTL", syncs: writeSyncs, send: putWithTtl },
    { name: "a put", syncs: writeSyncs, send: () => writer.put(PERMANENT, "") },
  ];
}
