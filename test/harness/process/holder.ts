/**
 * A child process with many lock contenders and one runner of a periodic job. At each step it calls its parent process,
 * which acts as the shared resource.
 */
import { once } from "node:events";

import type { Lock } from "../../../kvraft/index.js";
import { connect, type NodeAddress } from "../../../server/index.js";

export interface Orders {
  readonly nodes: readonly NodeAddress[];
  /** The name of the lock that each holder wants. */
  readonly locks: readonly string[];
  readonly ttlMs: number;
  readonly periodMs: number;
}

/** A holder's use of a fencing token. `dueMs` is set for a run of the job. */
export interface Use {
  readonly what: "enter" | "leave" | "begin" | "end";
  readonly name: string;
  readonly token: number;
  readonly dueMs?: number;
}

const orders = JSON.parse(process.argv[2] as string) as Orders;
const answers = new Map<number, (isAllowed: boolean) => void>();
process.on("message", ([id, isAllowed]: [number, boolean]) => answers.get(id)?.(isAllowed));
// Exit when the parent process is gone.
process.on("disconnect", () => process.exit());

let asked = 0;
function ask(use: Use): Promise<boolean> {
  const id = ++asked;
  return new Promise((resolve) => {
    answers.set(id, resolve);
    process.send?.([id, use]);
  });
}

const { clerk } = connect({ nodes: orders.nodes, connectTimeoutMs: Infinity });

/** A holder that the resource rejects has lost its lock, even if it does not know that yet. */
async function use(lock: Lock, name: string): Promise<void> {
  for (const what of ["enter", "leave"] as const) {
    if (await ask({ what, name, token: lock.token })) continue;
    if (!lock.signal.aborted) await once(lock.signal, "abort");
    return;
  }
}

for (const name of orders.locks) {
  void (async () => {
    const lock = await clerk.lock(name, { ttlMs: orders.ttlMs });
    await use(lock, name);
    await lock.release();
  })();
}

clerk.every(
  "job",
  orders.periodMs,
  async ({ dueMs, token }) => {
    await ask({ what: "begin", name: "job", token, dueMs });
    await ask({ what: "end", name: "job", token, dueMs });
  },
  { ttlMs: orders.ttlMs },
);
