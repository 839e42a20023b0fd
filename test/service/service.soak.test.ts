import { expect, test } from "vitest";

import type { ClientEnd } from "../../labrpc/index.js";
import { decode, encode } from "../../runtime/index.js";
import { Client, startService, type StateMachine } from "../../service/index.js";
import { ServiceCluster } from "../../tools/labs/service-cluster.js";
import { ENGINES } from "../../tools/labs/subjects.js";
import { forSeeds } from "../harness/sim/seeds.js";

/** A state machine that adds to its first byte. It keeps and mutates the bytes that it gets, and returns its own. */
function tally(): StateMachine<Uint8Array, Uint8Array, null, Uint8Array> {
  let bytes: Uint8Array = new Uint8Array(1_000_000);
  return {
    apply: ([by = 0]) => bytes.fill(bytes[0]! + by, 0, 1),
    query: () => bytes,
    snapshot: () => [bytes],
    restore: ([found]) => void (bytes = found!),
  };
}

type LockCommand = readonly [what: "take" | "leave", lock: string, owner: string];

/** A state machine that records the holder of each lock. */
class Locks implements StateMachine<LockCommand, boolean, string, string | null> {
  #owners = new Map<string, string>();

  apply([what, lock, owner]: LockCommand): boolean {
    const holder = this.#owners.get(lock) ?? owner;
    if (holder !== owner) return false;
    return what === "take" ? this.#owners.set(lock, owner).has(lock) : this.#owners.delete(lock);
  }

  query(lock: string): string | null {
    return this.#owners.get(lock) ?? null;
  }

  snapshot(): Uint8Array[] {
    return [encode([...this.#owners])];
  }

  restore([owners]: Iterable<Uint8Array>): void {
    this.#owners = new Map(decode(owners!) as [string, string][]);
  }
}

test("bytes in commands and results are copied, and large results span several replies", () =>
  forSeeds(2, async (runtime) => {
    const cluster = new ServiceCluster(runtime, 3, (server) =>
      startService({ ...server, name: "Tally", stateMachine: tally(), maxRaftState: 300, runtime }),
    );
    let largest = 0;
    const servers = cluster.clientEnds().map((end): ClientEnd => ({
      call: async (method, args) => {
        const reply = await end.call(method, args);
        largest = Math.max(largest, encode(reply).length);
        return reply as never;
      },
    }));
    const client = new Client<Uint8Array, Uint8Array, null, Uint8Array>({ name: "Tally", servers, runtime });
    const mine = new Uint8Array(1);
    const ones = Array.from({ length: 12 }, (_, i) => i + 1);
    for (let sum = 0; sum < 48; sum += 12) {
      const added = await Promise.all(ones.map(() => client.submit(mine.fill(1))));
      expect(added.map(([first]) => first)).toEqual(ones.map((one) => sum + one));
      const asked = await Promise.all(ones.map(() => client.query(null)));
      expect(asked.map(([first]) => first)).toEqual(ones.map(() => sum + 12));
      cluster.shutdown((sum / 12) % 3);
      cluster.start((sum / 12) % 3);
    }
    expect(largest).toBeLessThan(8 << 20);
  }));

test.each(ENGINES)("a new service is a state machine and three lines, over $name", ({ make: engine }) =>
  forSeeds(5, async (runtime) => {
    const cluster = new ServiceCluster(runtime, 3, (server) =>
      startService({ ...server, name: "Locks", stateMachine: new Locks(), maxRaftState: 1000, runtime, engine }),
    );
    const makeClient = () =>
      new Client<LockCommand, boolean, string, string | null>({
        name: "Locks",
        servers: cluster.clientEnds(),
        runtime,
      });

    cluster.network.reliable(false);
    let holders = 0;
    const work = ["ann", "bob", "cy"].map(async (owner) => {
      await using client = makeClient();
      for (let taken = 0; taken < 10;) {
        if (await client.submit(["take", "door", owner])) {
          expect([++holders, await client.query("door")]).toEqual([1, owner]);
          holders--;
          // If a retry were applied again, its result would differ from the lost one.
          expect(await client.submit(["leave", "door", owner])).toBe(true);
          taken++;
        }
        await runtime.clock.sleep(runtime.random.int(1, 50));
      }
    });
    for (let i = 0; i < 4; i++) {
      await runtime.clock.sleep(700);
      const server = runtime.random.int(0, 2);
      cluster.shutdown(server);
      cluster.start(server);
    }
    await Promise.all(work);
    expect(await makeClient().query("door")).toBeNull();
  }),
);
