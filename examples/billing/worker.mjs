// A billing worker, written as for production: it knows nothing of the simulator.
// Each worker bills the orders of one region, and the workers take turns at reporting the revenue to an external
// ledger.
import { setTimeout as sleep } from "node:timers/promises";

export const ORDERS = "billing/orders/";
export const REVENUE = "billing/revenue";
export const POINTS = "billing/points/";

/** Starts a loop again after an outage, in which calls time out and a watch may fall too far behind. */
async function outlastOutages(loop) {
  for (;;) {
    try {
      return await loop();
    } catch (error) {
      if (!["TIMEOUT", "SESSION_EXPIRED", "COMPACTED"].includes(error.code)) throw error;
    }
  }
}

export class BillingWorker {
  constructor(clerk, { region, mailer, ledger }) {
    this.clerk = clerk;
    this.prefix = `${ORDERS}${region}/`;
    this.mailer = mailer;
    this.ledger = ledger;
  }

  async run() {
    await Promise.all([outlastOutages(() => this.billOrders()), outlastOutages(() => this.reportForever())]);
  }

  async billOrders() {
    const { entries, revision } = await this.clerk.list(this.prefix);
    for (const { key } of entries) await this.bill(key);
    for await (const { changes } of this.watchAfter(revision)) {
      for (const change of changes) if (change.type === "put") await this.bill(change.entry.key);
    }
  }

  /** The watch continues exactly where the list has ended. */
  watchAfter(revision) {
    return this.clerk.watch(this.prefix, { from: revision + 1 });
  }

  /**
   * An order is booked exactly once. Its receipt and its loyalty points may be lost in a failure, but never repeated.
   */
  async bill(key) {
    const order = await this.clerk.transaction((tx) => this.book(tx, key));
    if (order === null) return;
    // The body of a transaction may run several times, so side effects come after it.
    this.sendReceipt(order);
    await this.grantPoints(order);
  }

  async book(tx, key) {
    const [order, revenue] = await Promise.all([tx.getJSON(key), tx.get(REVENUE)]);
    if (order === null) return null;
    tx.put(REVENUE, String(Number(revenue) + order.cents));
    tx.delete(key);
    return order;
  }

  sendReceipt(order) {
    this.mailer.send(order.id);
  }

  async grantPoints(order) {
    for (;;) {
      try {
        return await this.clerk.increment(POINTS + order.id, 1, { timeoutMs: 1000 });
      } catch (error) {
        if (error.code !== "TIMEOUT") throw error;
        if (!this.mayRetry(error)) return;
        await sleep(100 + Math.random() * 100);
      }
    }
  }

  /** A call that has timed out may still have been applied. */
  mayRetry(error) {
    return !error.maybeApplied;
  }

  async reportForever() {
    for (;;) {
      await this.clerk.withLock("billing-report", { ttlMs: 2000 }, async ({ token }) => {
        // Fence before reading. Otherwise a stale holder could still report a later revenue, which this one would
        // overwrite.
        await this.ledger.fence(token);
        await this.report(Number(await this.clerk.get(REVENUE)), token);
      });
      await sleep(1000);
    }
  }

  /** A paused worker may wake up after its lock has passed to another. The fencing token lets the ledger refuse it. */
  async report(revenue, token) {
    await this.ledger.write(revenue, { token });
  }
}
