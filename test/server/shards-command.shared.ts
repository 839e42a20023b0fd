import { expect } from "vitest";

import { Exit } from "../../tools/cli/outside.js";
import { kvraft } from "../harness/process/command-line.js";
import { TestNodes } from "../harness/process/nodes.js";

export const SHARDS = 4;

/** Starts a cluster of one node. `run` runs a command line against it. */
export async function startCluster() {
  const nodes = await TestNodes.start(1, { enableDataPersistence: false });
  const address = `127.0.0.1:${nodes.addresses[0]!.port}`;
  const run = (line: string | string[]) =>
    kvraft(Array.isArray(line) ? line : line.split(" "), { KVRAFT_NODES: address }, { isTerminal: false });
  const ok = async (line: string | string[]): Promise<string> => {
    const { code, out, err } = await run(line);
    expect(code, out + err).toBe(Exit.ok);
    return out;
  };
  const fails = async (line: string | string[], code: number, error: string): Promise<void> =>
    expect(await run(line)).toMatchObject({ code, err: expect.stringContaining(error) });
  return { address, run, ok, fails };
}

/** The group "east" holds the map and all shards. "west" has not joined. */
export async function startStore() {
  const [east, west] = await Promise.all([startCluster(), startCluster()]);
  await east.ok(`shards init --count ${SHARDS}`);
  await east.ok(`shards join east ${east.address}`);
  return { ...east, west };
}
