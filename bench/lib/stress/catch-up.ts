// The part "catch-up" of the benchmark `stress`: a new node behind a slow link.

import type { Random } from "../../../runtime/index.js";
import { finding, storeOf, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";
import { fillState, runSteadyLoad } from "./steady-load.js";

const CLERKS = 32;
const KEYS = 100_000;
const VALUE_BYTES = 1000;
const PUTS_PER_SECOND = 1000;
/** The link to the distant node has a round trip of 50 ms. */
const FAR = { delayMs: 25, bytesPerSecond: 12.5e6 };
/** The id of the node that starts late, behind the slow link. */
const LATE = 3;
const POLL_MS = 200;

/**
 * Measures how long an empty node takes to catch up with a cluster that has 100 MB of state and is under a write load.
 */
export async function measureCatchUp(nodes: Nodes, random: Random, limitSeconds: number): Promise<Finding[]> {
  const links = await nodes.link(random);
  const early = nodes.ids.filter((id) => id !== LATE);
  for (const id of early) {
    links.change(LATE, id, FAR);
    links.change(id, LATE, FAR);
  }
  await nodes.beginWithout(LATE);
  await using client = nodes.connect();
  await nodes.until(client, isLeader);
  const clerks = Array.from({ length: CLERKS }, () => client.makeClerk());
  const plan = { putsPerSecond: PUTS_PER_SECOND, seconds: limitSeconds, keys: KEYS, valueBytes: VALUE_BYTES };
  await fillState(clerks, plan);
  for (const id of early) await client.snapshot(id, { timeoutMs: 60_000 });

  let seconds = Infinity;
  let snapshots = "none";
  const begun = performance.now();
  const join = async (): Promise<void> => {
    await nodes.start(LATE);
    for (let goal = Infinity; performance.now() - begun < limitSeconds * 1000;) {
      const answers = await client.status();
      const late = answers.find(({ id }) => id === LATE)?.status;
      // The node has caught up once it has applied the commit index of the previous poll.
      if (late && storeOf(late).appliedIndex >= goal) {
        seconds = (performance.now() - begun) / 1000;
        const metrics = await (await fetch(`http://${late.http}/metrics`)).text();
        snapshots = /^kvraft_snapshots_total\{[^}]*origin="leader"[^}]*\} (\d+)/m.exec(metrics)?.[1] ?? "none";
        return;
      }
      goal = Math.max(...answers.map(({ status }) => (status && isLeader(status) ? storeOf(status).commitIndex : 0)));
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  };
  await Promise.all([join(), runSteadyLoad(clerks, plan, () => seconds !== Infinity)]);
  const found = seconds === Infinity ? `not in ${limitSeconds} s` : `${seconds.toFixed(1)} s`;
  return [
    finding("an empty node 50 ms away has caught up with 100 MB after", found, "it catches up", seconds !== Infinity),
    finding("snapshots that it has installed", snapshots),
  ];
}
