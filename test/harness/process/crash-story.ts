import { writeFileSync } from "node:fs";
import { join, relative } from "node:path";

import { expect, onTestFinished } from "vitest";

import { byDepth, SEED } from "../runner/depth.js";
import { vitestCommand } from "../runner/replay-command.js";
import { testVariants } from "../runner/variants.js";
import { Links } from "./links.js";
import { forkRandom, type Random, SeededRandom } from "../../../runtime/index.js";
import { ENGINE_NAMES, type EngineName } from "../../../server/config/settings.js";
import type { NodeConfig } from "../../../server/index.js";
import { within } from "../waiting.js";
import { addresses } from "./nodes.js";
import { ProcessCluster, type ProcessClusterOptions } from "./process-cluster.js";
import { RecordedLoad } from "./recorded-load.js";

const CLIENTS = 5;
/** The time reserved before the test's timeout for reporting what went wrong. */
const REPORT_MS = 30_000;

/** A log limit with which each node takes several snapshots under the load of a story. */
export const MAX_RAFT_STATE = byDepth(4000, 20_000);

export interface Scene {
  readonly engine: EngineName;
  readonly cluster: ProcessCluster;
  readonly links: Links;
  readonly load: RecordedLoad;
  readonly random: Random;
}

export interface CrashOptions extends Pick<ProcessClusterOptions, "starterFor"> {
  readonly engines?: readonly EngineName[];
  readonly limitMs?: number;
  readonly settings?: Partial<NodeConfig>;
}

/**
 * A test for each of `engines`. It starts a cluster of processes and clients that record what they do, lets `faults`
 * happen, and checks in the end: the history is linearizable, and all replicas are the same, in status and byte by
 * byte. When `faults` ends, all nodes run and reach one another. A failure leaves data, logs and history behind, and
 * says where.
 */
export function crashTest(title: string, options: CrashOptions, faults: (scene: Scene) => Promise<void>): void {
  const { engines = ENGINE_NAMES, limitMs = 100_000, settings, ...rest } = options;
  testVariants(engines)(`${title} (%s)`, { timeout: limitMs + REPORT_MS }, async (engine) => {
    // The seed determines the order of the faults and each client's operations, but not their real-time interleaving.
    const random = new SeededRandom(SEED);
    const links = await Links.between(await addresses(3), forkRandom(random, "network"));
    onTestFinished(() => links.close());
    const cluster = new ProcessCluster({ ...rest, links, settings: { engine, ...settings } });
    const load = new RecordedLoad(() => cluster.connect(), forkRandom(random, "clients"));
    const story = async (): Promise<void> => {
      await cluster.startAll();
      // Two nodes can elect a leader before the third may vote. Without that leader, they would have no majority.
      await cluster.allAdmitted();
      load.start(CLIENTS);
      await faults({ engine, cluster, links, load, random: forkRandom(random, "faults") });
      await load.progress();
      await load.stop();
      await load.check();
      const [first, ...others] = await cluster.snapshots();
      if (others.some((other) => Buffer.compare(other, first!) !== 0)) {
        throw new Error("the nodes hold different states");
      }
      await cluster.stop();
    };
    try {
      await within(limitMs, "the whole story", Promise.race([story(), cluster.broken, load.failed]));
      console.log(`${load.summary()} (TEST_SEED=${SEED})`);
    } catch (error) {
      if (error instanceof Error) error.message += evidence(cluster, load);
      throw error;
    }
  });
}

function evidence(cluster: ProcessCluster, load: RecordedLoad): string {
  void load.stop();
  const history = join(cluster.directory, "history.jsonl");
  writeFileSync(history, load.asText());
  const file = relative(process.cwd(), expect.getState().testPath ?? "");
  return [
    `\nrun the same faults again with: ${vitestCommand({ TEST_SEED: String(SEED) }, file)}`,
    cluster.keep(),
    `the history is ${history} (npx kvraft check ${history}): ${load.summary()}`,
  ].join("\n");
}
