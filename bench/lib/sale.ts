// The sale of the benchmarks `embedded` and `etcd`: many buyers lower one stock, add to one revenue, and store an
// order. Every sale changes the same two keys, so ordinary transactions conflict with each other, and increments do
// not.

import { setImmediate } from "node:timers/promises";

import * as kvraft from "kvraft/server";
import type { Clerk, Transaction } from "kvraft/server";
import { describeRatios, grouped, median, rateOf } from "./figures.js";

export const BUYERS = 64;
export const FIRST_STOCK = 1_000_000_000;
export const PRICE = 500;
const WARM_UP_MS = 1000;

export interface Totals {
  readonly stock: number;
  readonly revenue: number;
  readonly orders: number;
}

/** A stock, a revenue and orders of its own, with one way to make a sale. */
export interface Shop {
  sell(order: number, buyer: number): Promise<void>;
  stock(): Promise<number>;
  totals(): Promise<Totals>;
}

/** The functions of the release that has made a shop's Clerks. */
type Functions = Pick<typeof kvraft, "countKeys" | "incrementOnCommit">;

export const orderOf = (price: number): object => ({ item: "lamp", price });

/** The ways to lower the stock and raise the revenue under `prefix`. Each returns the price. */
const FORMS = {
  increments(tx: Transaction, prefix: string, { incrementOnCommit }: Functions, price = PRICE): number {
    incrementOnCommit(tx, `${prefix}stock`, -1, { atLeast: 0 });
    incrementOnCommit(tx, `${prefix}revenue`, price);
    return price;
  },
  async priced(tx: Transaction, prefix: string, functions: Functions): Promise<number> {
    return FORMS.increments(tx, prefix, functions, Number(await tx.get(`${prefix}price`)));
  },
  async ordinary(tx: Transaction, prefix: string): Promise<number> {
    const [stock, revenue] = await Promise.all([tx.get(`${prefix}stock`), tx.get(`${prefix}revenue`)]);
    if (Number(stock) < 1) throw new Error("the item is sold out");
    tx.put(`${prefix}stock`, String(Number(stock) - 1));
    tx.put(`${prefix}revenue`, String(Number(revenue) + PRICE));
    return PRICE;
  },
};

/** Returns the function with which a Clerk's buyers run their transactions. */
export type TransactionOf = (clerk: Clerk) => (body: (tx: Transaction) => Promise<void>) => Promise<void>;

let shopsOpened = 0;

/** Opens a shop whose buyers share these Clerks. */
export async function kvraftShop(
  clerks: readonly Clerk[],
  form: keyof typeof FORMS,
  functions: Functions = kvraft,
  transactionOf: TransactionOf = (clerk) => (body) => clerk.transaction(body),
): Promise<Shop> {
  const prefix = `${form}-${++shopsOpened}/`;
  const first = clerks[0] as Clerk;
  const stock = async (): Promise<number> => Number(await first.get(`${prefix}stock`));
  await first.put(`${prefix}stock`, String(FIRST_STOCK));
  await first.put(`${prefix}price`, String(PRICE));
  const transactions = clerks.map(transactionOf);
  return {
    sell: (order, buyer) =>
      transactions[buyer % clerks.length]!(async (tx) => {
        const price = await FORMS[form](tx, prefix, functions);
        tx.putJSON(`${prefix}orders/${order}`, orderOf(price));
      }),
    stock,
    totals: async () => ({
      stock: await stock(),
      revenue: Number(await first.get(`${prefix}revenue`)),
      orders: await functions.countKeys(first, `${prefix}orders/`),
    }),
  };
}

/**
 * Overlaps each sale with a get of the stock. Like a request to a web server, each sale begins in a task of its own.
 * Otherwise the buyers move in step: all their gets come before all their commits, and no get has to wait for one.
 */
export function showingStock(shop: Shop): Shop {
  return {
    ...shop,
    async sell(order, buyer) {
      await setImmediate();
      await Promise.all([shop.stock(), shop.sell(order, buyer)]);
    },
  };
}

/**
 * Lets the shops take turns after a warm-up, and returns each shop's sales per second in each round. Throws if a shop's
 * totals differ from what its sales add up to.
 */
export async function measureShops<Name extends string>(
  shops: Readonly<Record<Name, Shop>>,
  rounds: number,
  turnMs: number,
): Promise<Record<Name, number[]>> {
  const sides = Object.entries<Shop>(shops).map(([name, shop]) => ({ name, shop, sales: 0, rates: [] as number[] }));
  const turn = async (side: (typeof sides)[number], ms: number): Promise<number> =>
    (await rateOf(BUYERS, ms, (buyer) => side.shop.sell(++side.sales, buyer))).perSecond;
  for (const side of sides) await turn(side, WARM_UP_MS);
  for (let round = 0; round < rounds; round++) {
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) side.rates.push(await turn(side, turnMs));
  }
  for (const { name, shop, sales } of sides) {
    const totals = await shop.totals();
    if (totals.stock !== FIRST_STOCK - sales || totals.revenue !== sales * PRICE || totals.orders !== sales) {
      throw new Error(`the shop "${name}" has ${JSON.stringify(totals)} after ${sales} sales`);
    }
  }
  return Object.fromEntries(sides.map(({ name, rates }) => [name, rates])) as Record<Name, number[]>;
}

/** Returns the cells of a table's row: the median of each side's rates, and the ratio within a round with its range. */
export function cellsOfRates(own: readonly number[], other: readonly number[]): string[] {
  const ratios = own.map((rate, round) => rate / (other[round] as number));
  return [grouped(median(own)), grouped(median(other)), describeRatios(ratios)];
}
