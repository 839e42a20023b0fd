// The test of the billing worker: three workers bill a stream of orders through 20 seconds of faults.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { ORDERS, POINTS, REVENUE } from "./worker.mjs";

const REGIONS = ["north", "south", "west"];

/** Stands in for an external database that refuses a fencing token below the highest that it has seen. */
class Ledger {
  revenue = 0;
  #highestToken = 0;

  async fence(token) {
    this.#highestToken = Math.max(this.#highestToken, token);
  }

  async write(revenue, { token = this.#highestToken } = {}) {
    await sleep(200);
    if (token < this.#highestToken) return;
    assert.ok(revenue >= this.revenue, `the ledger went back from ${this.revenue} to ${revenue}`);
    this.#highestToken = token;
    this.revenue = revenue;
  }
}

class Mailer {
  #sent = new Set();

  send(id) {
    assert.ok(!this.#sent.has(id), `the receipt of order ${id} was sent twice`);
    this.#sent.add(id);
  }
}

/** Returns the sum of the orders. */
async function placeOrders(clerk, durationMs) {
  const endMs = Date.now() + durationMs;
  let total = 0;
  for (let id = 1; Date.now() < endMs; id++) {
    await sleep(50 + Math.random() * 400);
    const cents = 100 + id;
    await clerk.putJSON(`${ORDERS}${REGIONS[id % REGIONS.length]}/${id}`, { id, cents });
    total += cents;
  }
  return total;
}

export async function billingScenario(cluster, Worker) {
  // These outlive the workers' crashes, as external systems do.
  const ledger = new Ledger();
  const mailer = new Mailer();
  for (const region of REGIONS) {
    cluster.spawn((clerk) => new Worker(clerk, { region, mailer, ledger }).run(), { name: region });
  }
  const clerk = cluster.clerk();
  const [total] = await Promise.all([placeOrders(clerk, 20_000), cluster.chaos(20_000)]);

  // The faults are over, so the workers must catch up.
  const deadlineMs = Date.now() + 30_000;
  do await sleep(500);
  while (ledger.revenue < total && Date.now() < deadlineMs);

  const { entries: unbilled } = await clerk.list(ORDERS);
  assert.ok(unbilled.length === 0, `${unbilled[0]?.key} was never billed`);
  const revenue = Number(await clerk.get(REVENUE));
  assert.ok(revenue === total, `the revenue is ${revenue}, but the orders add up to ${total}`);
  assert.ok(ledger.revenue === total, `the ledger has ${ledger.revenue} of ${total}`);
  const { entries: points } = await clerk.list(POINTS);
  for (const { key, value } of points) assert.ok(value === "1", `${key} was granted ${value} times`);
}
