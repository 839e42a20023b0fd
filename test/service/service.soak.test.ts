import { expect, test } from "vitest";

import type { ClientEnd } from "../../labrpc/index.js";
import { encode } from "../../runtime/index.js";
import { Client, startService } from "../../service/index.js";
import type { StateMachine } from "../../service/index.js";
import { ServiceCluster } from "../../tools/labs/service-cluster.js";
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
