import { test } from "vitest";

import { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import type { Size } from "../../harness/runner/size.js";
import { Pool } from "../../harness/sim/pool.js";
import { MACHINES, Reuse } from "../../harness/sim/reuse.js";
import { forSeeds } from "../../harness/sim/seeds.js";

export function sizedTests(size: Size): void {
  test.each(size.engines)(
    "clusters that reuse each other's machines keep their nodes, their clients and every write (%s)",
    { timeout: 3_600_000 },
    (engine) =>
      forSeeds(size.seeds(8), async (runtime) => {
        const reuse = new Reuse(
          new Pool(new NodeCluster(runtime, { nodes: 0, spares: MACHINES, settings: { engine } })),
        );
        await reuse.run().catch((error: Error) => {
          error.message += `\n${reuse.steps.join("\n")}`;
          throw error;
        });
      }),
  );
}
