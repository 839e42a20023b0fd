// Many callers change one popular record. Their transactions would have to take turns, each with a sync of its own. So
// this program queues their functions, and runs all that are waiting in one transaction.
//
// What that costs:
// - The callers of a batch share one revision, and a watch reports only the net change of each key.
// - A caller has no timeout or signal of its own. The Clerk's default timeout applies to the whole batch.
// - A function that throws makes others of its batch run again, and they may then commit in another order.
// - Functions that use different keys get slower, because they run one after another. Combine only those of one record.
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { realpathSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** A batch must stay within the limits of one transaction. */
const MAX_BATCH = 128;

/**
 * Returns a function like `clerk.transaction`, without options. Each function that it gets sees the writes of those
 * before it in its batch. It must await all its calls of `tx`, and must not wait for another queued function.
 */
export function combineTransactions(clerk) {
  const queue = [];
  let isRunning = false;

  async function runQueue() {
    isRunning = true;
    while (queue.length > 0) await runBatch(clerk, queue.splice(0, MAX_BATCH));
    isRunning = false;
  }

  return (body) =>
    new Promise((resolve, reject) => {
      // Unbound, the function would see another caller's AsyncLocalStorage, such as that request's user.
      queue.push({ body: AsyncResource.bind(body), resolve, reject });
      if (!isRunning) void runQueue();
    });
}

/** Settles every call of the batch, and never rejects. */
async function runBatch(clerk, calls) {
  try {
    const results = await clerk.transaction((tx) => runInOrder(tx, calls));
    calls.forEach(({ resolve }, i) => resolve(results[i]));
  } catch (error) {
    // If the batch may have committed, running a function again could apply it twice. After a timeout, the callers have
    // waited long enough.
    if (calls.length === 1 || error?.maybeApplied || error?.code === "TIMEOUT") {
      for (const { reject } of calls) reject(error);
      return;
    }

    // A function that throws cancels the writes of all. So halve the batch until that one is alone, and fails alone.
    const middle = Math.ceil(calls.length / 2);
    await Promise.all([runBatch(clerk, calls.slice(0, middle)), runBatch(clerk, calls.slice(middle))]);
  }
}

async function runInOrder(tx, calls) {
  const results = [];
  for (const { body } of calls) results.push(await body(tx));
  return results;
}

/** Takes the next seat of a show, which is one JSON document, and returns its number. */
export async function bookSeat(tx, guest) {
  const show = await tx.getJSON("show");
  if (show.booked === show.seats) throw new Error("the show is sold out");
  const seat = show.booked + 1;
  tx.putJSON("show", { ...show, booked: seat });
  tx.put(`seats/${seat}`, guest);
  return seat;
}

async function main() {
  const { openStore } = await import("kvraft/server");
  const kv = await openStore();
  await kv.putJSON("show", { seats: 500, booked: 0 });

  const transaction = combineTransactions(kv);
  const guests = Array.from({ length: 510 }, (_, i) => `guest ${i}`);
  const outcomes = await Promise.allSettled(guests.map((guest) => transaction((tx) => bookSeat(tx, guest))));

  const seats = outcomes.filter(({ status }) => status === "fulfilled").map(({ value }) => value);
  assert.equal(new Set(seats).size, 500, "each seat is sold once");
  assert.equal((await kv.getJSON("show")).booked, 500);
  console.log(`${seats.length} guests have a seat, and ${guests.length - seats.length} came too late`);
  await kv.close();
}

// A test imports the functions above without running this.
if (process.argv[1] && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) await main();
