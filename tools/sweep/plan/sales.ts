// Generates the buyers of a plan: workers whose tasks are sales, that is, transactions that increment keys at their
// commit. workers.ts has their format.

import { forkRandom, type Random } from "../../../runtime/index.js";
import type { Plan } from "./plan.js";
import { chance, pick } from "./random.js";
import { ACCOUNTS, generateTaskTimes, type SaleStep, type Task } from "./workers.js";

const BUYERS = 2;
/** The stock stays this small, so that sales often meet both of its bounds. */
const MOST_STOCK = 6;
const STOCK = `${ACCOUNTS}stock`;
const REVENUE = `${ACCOUNTS}revenue`;
/** The only counter with a TTL. */
const QUOTA = `${ACCOUNTS}quota`;
/** Transfers change this account, so a sale that reads it may have to run again. */
const PRICE = `${ACCOUNTS}0`;

/** Adds buyers to a plan that has workers. They draw from a random stream of their own, which changes nothing else. */
export function withSales(root: Random, plan: Plan): Plan {
  if (plan.workers === undefined) return plan;
  const random = forkRandom(root, "sales");
  const each = random.int(3, 6);
  const generateSale = (): Task => ({
    kind: "sale",
    ...generateTaskTimes(random, (plan.chaosMs * 0.8) / each),
    atOnce: pick(random, [1, 1, 2, 3]),
    steps: Array.from({ length: random.int(1, 3) }, () => generateSteps(random)).flat(),
  });
  const buyers = Array.from({ length: BUYERS }, () => ({
    rate: 1,
    errands: Array.from({ length: each }, generateSale),
  }));
  return { ...plan, workers: [...plan.workers, ...buyers] };
}

function generateSteps(random: Random): SaleStep[] {
  const take: SaleStep = { kind: "increment", key: STOCK, by: -random.int(1, 2), atLeast: 0 };
  const restock: SaleStep = { kind: "increment", key: STOCK, by: random.int(1, 4), atMost: MOST_STOCK };
  const earn: SaleStep = { kind: "increment", key: REVENUE, by: random.int(1, 500) };
  const meter: SaleStep = { kind: "increment", key: QUOTA, by: 1, atMost: 4, ttlMs: random.int(200, 1500) };
  if (chance(random, 0.6)) return pick(random, [[take, earn], [restock], [restock, take], [earn, meter], [meter]]);
  return pick<SaleStep[]>(random, [
    [{ kind: "get", key: PRICE }, take, earn],
    [{ kind: "get", key: STOCK }, restock],
    [earn, { kind: "get", key: REVENUE }],
    [meter, { kind: "get", key: QUOTA }],
    [{ kind: "put", key: STOCK, value: random.int(0, MOST_STOCK) }, take],
    [take, { kind: "put", key: STOCK, value: MOST_STOCK }],
    [{ kind: "delete", key: QUOTA }, meter],
  ]);
}
