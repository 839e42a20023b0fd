import { expect, test } from "vitest";

import { reserve, type Reservations } from "../../shards/mover/capacity.js";

const shardOfSize = (shard: number, state = "serving", bytes = 60) => ({ shard, state, keys: 6, bytes }) as never;
const target = (fields: object) => ({ freeKeys: null, freeBytes: null, shards: [], ...fields }) as never;

test.each([
  [{ freeKeys: 10 }, "6 keys, but group b has capacity for 4"],
  [{ freeBytes: 100 }, "60 bytes, but group b has capacity for 40"],
  [{ freeHeapBytes: 100 }, "60 bytes on the heap, but group b has capacity for 40"],
  [{ freeDiskBytes: 100 }, "60 bytes with its history, but group b has capacity for 40"],
])("two moves to one group do not count on the same room: %o", (free, message) => {
  const reservations: Reservations = new Map();
  reserve(reservations, shardOfSize(1), "b", target(free));
  expect(() => reserve(reservations, shardOfSize(2), "b", target(free))).toThrow(message);

  // A reservation does not count against its own shard, at another group, or once the report includes its shard.
  reserve(reservations, shardOfSize(1), "b", target(free));
  reserve(reservations, shardOfSize(3), "c", target(free));
  reserve(reservations, shardOfSize(2), "b", target({ ...free, shards: [shardOfSize(1, "installed")] }));
});

test("the parts that have arrived need no more disk space", () => {
  const reservations: Reservations = new Map();
  reserve(reservations, shardOfSize(1), "b", target({}));
  const shards = [shardOfSize(1, "arriving", 10), shardOfSize(2, "arriving", 20)];
  expect(() => reserve(reservations, shardOfSize(2), "b", target({ freeDiskBytes: 89, shards }))).toThrow("for 59");
  reserve(reservations, shardOfSize(2), "b", target({ freeDiskBytes: 90, shards }));
});
