// Checks that transactions are serializable. In a simulated run, clients transfer money between accounts
// (workload/worker.ts), and this file compares their outcomes with the reference model's revisions.

import type { Entry } from "../../../kvraft/internal.js";
import type { ModelStore } from "./model-store.js";

interface Transfer {
  /** The worker's own key, to which the transfer writes its number. */
  readonly key: string;
  readonly id: string;
  /** The values that the transfer's last attempt read. */
  readonly seen: Map<string, Entry | null>;
  /** The outcome reported to the client. "open" means that it got no result, or an unknown outcome. */
  outcome: "done" | "not done" | "open";
}

/** All transfers of a run. Each must have been applied as often as its outcome says, and to the values that it read. */
export class Transfers {
  readonly #all: Transfer[] = [];

  begin(key: string): Transfer {
    const transfer: Transfer = { key, id: `t${this.#all.length}`, seen: new Map(), outcome: "open" };
    this.#all.push(transfer);
    return transfer;
  }

  /** Returns a description of the violation, or null. */
  check(store: ModelStore): string | null {
    for (const { outcome, id, key, seen } of this.#all) {
      const places = store.revisions.filter(({ after }) => after.get(key)?.value === id);
      const [place] = places;
      if (places.length > 1) return `transfer ${id} has happened ${places.length} times`;
      if (outcome !== "open" && (place !== undefined) !== (outcome === "done")) {
        return `the client of transfer ${id} was told that it is ${outcome}, and it is ${place ? "done" : "not done"}`;
      }
      if (place === undefined) continue;
      const then = new Map(store.at(place.revision - 1, "").map((entry) => [entry.key, entry]));
      for (const [account, entry] of seen) {
        const read = entry?.modified ?? 0;
        const written = then.get(account)?.modified ?? 0;
        if (read === written) continue;
        return `transfer ${id} has read ${account} of revision ${read}, and replaced that of revision ${written}`;
      }
    }
    return null;
  }
}
