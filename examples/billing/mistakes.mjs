// Five common mistakes, each as a small change to the correct worker.
import { BillingWorker, REVENUE } from "./worker.mjs";

export const MISTAKES = {
  "no-fencing": class extends BillingWorker {
    async report(revenue) {
      await this.ledger.write(revenue);
    }
  },

  "blind-retry": class extends BillingWorker {
    mayRetry() {
      return true;
    }
  },

  "no-transaction": class extends BillingWorker {
    async bill(key) {
      const order = await this.clerk.getJSON(key);
      if (order === null) return;
      const revenue = Number(await this.clerk.get(REVENUE));
      await this.clerk.put(REVENUE, String(revenue + order.cents));
      await this.clerk.delete(key);
      this.sendReceipt(order);
      await this.grantPoints(order);
    }
  },

  "watch-gap": class extends BillingWorker {
    watchAfter() {
      return this.clerk.watch(this.prefix);
    }
  },

  "side-effect": class extends BillingWorker {
    async bill(key) {
      const order = await this.clerk.transaction(async (tx) => {
        const booked = await this.book(tx, key);
        if (booked !== null) this.sendReceipt(booked);
        return booked;
      });
      if (order !== null) await this.grantPoints(order);
    }
  },
};
