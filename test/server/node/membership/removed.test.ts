// @module-tag slow

import { expect, test, vi } from "vitest";

import { Exit } from "../../../../tools/cli/outside.js";
import { TestNodes } from "../../../harness/process/nodes.js";
import { BUILT_SERVER, Program } from "../../../harness/process/processes.js";

/**
 * Bodies of `close` that imitate a hung disk, each with the expected log message. A pending write would keep the
 * process alive too.
 */
const CLOSES = [
  ["throw new Error('the disk did not finish')", "closing has failed"],
  ["await new Promise(() => setInterval(() => {}, 1000))", "graceful shutdown timed out"],
] as const;

test("a removed node exits with the code for removal also if its close fails or never ends", async () => {
  const nodes = await TestNodes.prepare(1 + CLOSES.length);
  await nodes.start(1, { nodes: nodes.addresses.slice(0, 1) });
  await nodes.stop(1);
  const { members } = await nodes.start(1, { join: true });
  const all = nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`);
  const stories = CLOSES.map(async ([body, logged], i) => {
    const id = i + 2;
    const own = all[id - 1]!;
    const fault = `import { KvNode } from "${BUILT_SERVER}"; KvNode.prototype.close = async () => { ${body} };`;
    const flags = ["--myid", String(id), "--nodes", `${all[0]},${own}`, "--data-dir", nodes.dataDir];
    const program = new Program(["serve", "--join", "--close-timeout", "1", ...flags], {
      nodeFlags: ["--import", `data:text/javascript,${encodeURIComponent(fault)}`],
    });
    await program.event(({ type }) => type === "ready");
    await members.add(own, { learner: true });
    // A node that is removed before it has learned that it was added just keeps waiting.
    await vi.waitFor(() => expect(program.errors).toContain("this node was added"), { timeout: 60_000 });
    await members.remove(id);
    expect(await program.ended, program.errors).toBe(Exit.removed);
    expect(program.errors).toContain(logged);
  });
  await Promise.all(stories);
});
