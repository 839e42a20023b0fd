import { describe, expect, test } from "vitest";

import { INCREMENT_STEP, OpKind, type TransactionStep, type WriteOp } from "../../../kvraft/internal.js";
import { ModelStore } from "../../../tools/sweep/invariants/model-store.js";
import { Sales, type Sale } from "../../../tools/sweep/invariants/sales.js";

const STOCK = "account/stock";
const TAKE: TransactionStep = [INCREMENT_STEP, STOCK, -1, null, null];

/** Plans one sale from a stock. `commit` stands in for a store that applies these steps, whether or not it should. */
function shopWith(stock: number, outcome: Sale["outcome"]) {
  const store = new ModelStore();
  const sales = new Sales();
  const apply = (...steps: TransactionStep[]) =>
    store.apply([OpKind.transaction, [], steps, []] as WriteOp, { limits: {} });
  const commit = ({ order }: Sale, ...steps: TransactionStep[]) => apply(...steps, [OpKind.put, order, "sold"]);
  commit(sales.begin([{ kind: "put", key: STOCK, value: stock }]), [OpKind.put, STOCK, String(stock)]);
  const sale = sales.begin([
    { kind: "increment", key: STOCK, by: -1, atLeast: 0 },
    { kind: "get", key: STOCK },
  ]);
  sale.outcome = outcome;
  return {
    sales,
    sale,
    apply,
    commitAs: commit,
    commit: (...steps: TransactionStep[]) => commit(sale, ...steps),
    store,
    check: () => sales.check(store),
  };
}

describe("the oracle of sales", () => {
  test("accepts an increment, and a put of the sum", () => {
    for (const step of [TAKE, [OpKind.put, STOCK, "2"]] satisfies TransactionStep[]) {
      const shop = shopWith(3, "done");
      shop.commit(step);
      expect(shop.check()).toBeNull();
    }
  });

  test("notices a sale that is lost", () => {
    expect(shopWith(3, "done").check()).toContain("was acknowledged, but is lost");
  });

  test("notices a sale that is applied twice", () => {
    const shop = shopWith(3, "open");
    shop.commit(TAKE);
    shop.commit(TAKE);
    expect(shop.check()).toContain("has happened 2 times");
  });

  test("notices an increment without its order", () => {
    const shop = shopWith(3, "not done");
    shop.apply(TAKE);
    expect(shop.check()).toBe("revision 2 changes account/stock, but stores no order");
  });

  test.each<[string, number, Sale["outcome"], TransactionStep[]]>([
    ["has passed a bound of account/stock, from 0", 0, "done", [TAKE]],
    ["leaves 3 with no lease in account/stock, in place of 2 with no lease", 3, "done", []],
    ["leaves 2 with a new lease", 3, "done", [[OpKind.put, STOCK, "2", 7, 1000]]],
    ["has happened, but its client was told otherwise", 3, "not done", [TAKE]],
  ])("notices a sale that %s", (problem, stock, outcome, steps) => {
    const shop = shopWith(stock, outcome);
    shop.commit(...steps);
    expect(shop.check()).toContain(problem);
  });

  test("notices a read that misses the sum so far", () => {
    const shop = shopWith(3, "done");
    shop.sale.seen.set(1, "3");
    shop.commit(TAKE);
    expect(shop.check()).toContain('has read account/stock = "3", not "2"');
  });

  test("notices a change of a key that the sale does not write", () => {
    const shop = shopWith(3, "done");
    shop.commit(TAKE, [OpKind.put, "account/other", "1"]);
    expect(shop.check()).toContain("changes account/other, which none of its steps writes");
  });

  test("notices a key that survives a range delete", () => {
    const shop = shopWith(3, "not done");
    shop.commitAs(shop.sales.begin([{ kind: "deleteRange", prefix: STOCK }]));
    expect(shop.check()).toContain("leaves 3 with no lease in account/stock, in place of nothing");
  });

  test("accepts a refusal only if the stock was sold out", () => {
    const problemAt = (stock: number): string | null => {
      const shop = shopWith(stock, "not done");
      shop.sale.refusal = { key: STOCK, value: 0, began: 1, ended: 1 };
      return shop.check();
    };
    expect(problemAt(0)).toBeNull();
    expect(problemAt(1)).toContain("no revision from 1 to 1 explains");
  });
});
