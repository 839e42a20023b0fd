import type { Clerk } from "../../kvraft/index.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";

export const DISK = { syncMs: [0.3, 0.6] as [number, number] };
/** Models a CPU that handles about 10,000 small writes a second, with their whole cost charged per byte. */
export const SMALL = { processor: { bytesPerMs: 10_000 }, disk: DISK };

export interface Heavy {
  readonly clerks: number;
  readonly connections: number;
  readonly valueBytes: number;
  readonly act: "put" | "get";
}

/** Keeps all clerks busy. Returns a function that counts their completed operations. */
export async function burden(
  cluster: NodeCluster,
  { clerks: count, connections, valueBytes, act }: Heavy,
): Promise<() => number> {
  const clients = Array.from({ length: connections }, () => cluster.connect());
  const clerks = Array.from({ length: count }, (_, i) => clients[i % connections]!.makeClerk());
  const value = "v".repeat(valueBytes);
  let done = 0;
  await Promise.all(Array.from({ length: 10 }, (_, i) => clerks[i]!.put(`heavy${i}`, value)));
  const work = async (clerk: Clerk, i: number): Promise<void> => {
    for (;;) {
      if (act === "put") await clerk.put(`heavy${i % 10}`, value);
      else await clerk.get(`heavy${i % 10}`);
      done++;
    }
  };
  for (const [i, clerk] of clerks.entries()) void work(clerk, i);
  await cluster.runtime.clock.sleep(500);
  return () => done;
}
