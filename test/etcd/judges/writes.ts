// Keeps a program writing while its cluster is disturbed, so that the stops meet calls in flight.
import { setTimeout as sleep } from "node:timers/promises";

import { eventually } from "./harness.js";
import type { SecuredCluster } from "./secured.js";

const PAUSE_MS = 50;
/** The writes that must be acknowledged while each node is down, and again at the end. */
const WRITES_PER_STOP = 10;

/**
 * Calls `write` with new names throughout `cluster.disturb`, and resolves to the acknowledged ones. A write may fail,
 * as with etcd, because the programs do not repeat a call whose node has died.
 */
export async function writeThroughStops(
  cluster: SecuredCluster,
  kills: number,
  write: (name: string) => Promise<unknown>,
): Promise<string[]> {
  const acknowledged: string[] = [];
  const done = new AbortController();
  let lastError: unknown;

  async function keepWriting(): Promise<void> {
    for (let count = 0; !done.signal.aborted; count++) {
      const name = `item-${count}`;
      try {
        await write(name);
        acknowledged.push(name);
      } catch (error) {
        lastError = error;
      }
      await sleep(PAUSE_MS);
    }
  }

  async function progress(): Promise<void> {
    const wanted = acknowledged.length + WRITES_PER_STOP;
    await eventually("more writes are acknowledged", () => {
      if (acknowledged.length < wanted) throw lastError;
      return true;
    });
  }

  const writing = keepWriting();
  try {
    await cluster.disturb(kills, progress);
    await progress();
  } finally {
    done.abort();
    await writing;
  }
  return acknowledged;
}
