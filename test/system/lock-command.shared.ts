import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";

import { onTestFinished } from "vitest";

import { TestNodes } from "../harness/process/nodes.js";
import { BUNDLED_PROGRAM } from "../harness/process/processes.js";

/** The cluster of the current test, and the variables with which a command finds it. */
export const current = {} as { nodes: TestNodes; environment: Record<string, string> };

export async function startCluster(): Promise<void> {
  current.nodes = await TestNodes.start(3);
  const addresses = current.nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`);
  current.environment = { KVRAFT_NODES: addresses.join(",") };
}

interface Running {
  readonly child: ChildProcess;
  readonly out: Promise<string>;
  readonly err: Promise<string>;
  readonly ended: Promise<[code: number | null, signal: string | null]>;
}

export function start(...args: string[]): Running {
  const child = spawn(process.execPath, [BUNDLED_PROGRAM, ...args], {
    env: { ...process.env, ...current.environment },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const ended = once(child, "close") as Running["ended"];
  return { child, ended, out: text(child.stdout), err: text(child.stderr) };
}
