// The part "cluster" of the benchmark `capacity`. Three large nodes run under a steady load: a follower is killed and
// restarts, a fourth node joins, and the leader restarts.

import { poll, realRuntime } from "../../../runtime/index.js";
import type { GroupStatus, NodeAddress } from "../../../server/index.js";
import { ask, countElections, finding, megabytes, storeOf, type Finding } from "../goals.js";
import { isLeader, type ArgumentsOf } from "../nodes.js";
import { residentOf, takePeakOf } from "../resident.js";
import { runSteadyLoad } from "../stress/steady-load.js";
import { prepareNodes, report, SLOW_CALL, untilRested } from "./nodes.js";
import { putEach, type Data } from "./puts.js";

const FOUNDERS = [1, 2, 3];
const JOINER = 4;
const BYTES_PER_SECOND = 2e6;
const POLL_MS = 200;
/** The goal for a node's peak of memory, as a multiple of its memory at rest. */
export const MAX_PEAK = 1.25;

const argumentsOf: ArgumentsOf = (id, nodes) => {
  const known = nodes.nodes.filter((node) => id === JOINER || node.id !== JOINER);
  nodes.configure(id, { nodes: known, join: id === JOINER, logLevel: "warn" });
  return ["serve", "--config", nodes.configOf(id)];
};

export async function measureCluster(folder: string, data: Data): Promise<Finding[]> {
  await using nodes = await prepareNodes(folder, JOINER, argumentsOf);
  await Promise.all(FOUNDERS.map((id) => nodes.start(id)));
  await using client = nodes.connect();
  const filled = await countElections(nodes, client, () => putEach(client.clerk, data));
  await Promise.all(FOUNDERS.map((id) => untilRested(nodes, id)));
  const { id: leader } = await nodes.until(client, isLeader);
  const follower = FOUNDERS.find((id) => id !== leader) as number;
  const restBytes = report("at rest", residentOf(nodes.running(follower).pid));
  const storeAt = async (id: number): Promise<GroupStatus | undefined> => {
    const status = (await client.status({ timeoutMs: 1000 })).find((each) => each.id === id)?.status;
    return status ? storeOf(status) : undefined;
  };

  /**
   * Runs `step` under the load, until node `id` has caught up. `planned` is the number of elections that the step asks
   * for.
   */
  const measure = async (what: string, id: number, planned: number, step: () => Promise<unknown>) => {
    let isOver = false;
    const plan = { ...data, putsPerSecond: BYTES_PER_SECOND / data.valueBytes, seconds: SLOW_CALL.timeoutMs / 1000 };
    const load = runSteadyLoad([client.clerk], plan, () => isOver);
    const begun = performance.now();
    const { elections } = await countElections(nodes, client, async () => {
      await step();
      await poll(realRuntime().clock, { intervalMs: POLL_MS }, async () => (await storeAt(id))?.isCaughtUp === true);
    }).finally(() => (isOver = true));
    const seconds = ((performance.now() - begun) / 1000).toFixed(0);
    const { failed, maxMs } = await load;
    const peak = takePeakOf(nodes.running(id).pid) / restBytes;
    const pauses = await Promise.all(nodes.runningIds.map((each) => ask(nodes, each, "pause")));
    const pauseMs = Math.max(...pauses.map(({ ownMs }) => ownMs));
    report(what, { seconds, elections, failed, maxMs, pauseMs, peakPercent: 100 * peak });
    return [
      finding(`${what}: caught up after`, `${seconds} s`),
      finding("  unplanned elections", String(elections - planned), "none", elections <= planned),
      finding("  failed puts, and the slowest", `${failed}, ${maxMs.toFixed(0)} ms`, "none fails", failed === 0),
      finding("  peak memory / at rest", peak.toFixed(2), `at most ${MAX_PEAK}`, peak <= MAX_PEAK),
    ];
  };

  return [
    finding("memory of a follower at rest", megabytes(restBytes)),
    finding("elections while filling", String(filled.elections), "none", filled.elections === 0),
    ...(await measure("a follower is killed", follower, 0, () =>
      nodes.kill(follower).then(() => nodes.start(follower)),
    )),
    ...(await measure("a fourth node joins", JOINER, 0, async () => {
      await nodes.start(JOINER);
      await client.members.add(nodes.nodes.at(-1) as NodeAddress, SLOW_CALL);
    })),
    ...(await measure("the leader restarts", leader, 1, () => nodes.terminate(leader).then(() => nodes.start(leader)))),
  ];
}
