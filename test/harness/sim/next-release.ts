import { onTestFinished, vi } from "vitest";

import { Internal } from "../../../runtime/index.js";
import { TEST_CLUSTER_VERSION } from "../../../service/internal.js";
import { NodeMachine } from "../../../tools/sweep/nodes/machine.js";

/** Until the test ends, simulated nodes support `TEST_CLUSTER_VERSION`. A hold makes one stand for this release. */
export function runNextRelease(): void {
  const { run } = NodeMachine.prototype;
  const spy = vi.spyOn(NodeMachine.prototype, "run").mockImplementation(function (process) {
    run.call(this, Object.assign(process, { [Internal.newestClusterVersion]: TEST_CLUSTER_VERSION }));
  });
  onTestFinished(() => spy.mockRestore());
}
