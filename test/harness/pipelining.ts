import { onTestFinished, vi } from "vitest";

import { Pipeline } from "../../service/client/pipeline.js";

/** Returns a mock that is called whenever a client gets a reply while later requests of its session are under way. */
export function spyOnPipelining() {
  const onPipelined = vi.fn<() => void>();
  const { endHead } = Pipeline.prototype;
  const spy = vi.spyOn(Pipeline.prototype, "endHead").mockImplementation(function (reply) {
    if (this.hasLaterRequests) onPipelined();
    endHead.call(this, reply);
  });
  onTestFinished(() => spy.mockRestore());
  return onPipelined;
}
