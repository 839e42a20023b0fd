// Generates the buyers of a plan: workers whose tasks are sales, that is, transactions that increment keys at their
// commit. Some also delete a range, or are large. workers.ts has their format.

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
/** The prefix of the keys that large sales write. */
const FEED = `${ACCOUNTS}feed/`;
/** The fraction of the plans with buyers in which they also delete ranges and make large sales. */
const BULK_SHARE = 1 / 3;
/** A large sale that writes more keys than this also deletes most of them. */
const FEW_KEYS = 5;

/** Adds buyers to a plan that has workers. They draw from a random stream of their own, which changes nothing else. */
export function withSales(root: Random, plan: Plan): Plan {
  if (plan.workers === undefined) return plan;
  const random = forkRandom(root, "sales");
  const each = random.int(3, 6);
  const paceMs = (plan.chaosMs * 0.8) / each;
  const generateSale = (): Task => ({
    kind: "sale",
    ...generateTaskTimes(random, paceMs),
    atOnce: pick(random, [1, 1, 2, 3]),
    steps: Array.from({ length: random.int(1, 3) }, () => generateSteps(random)).flat(),
  });
  const buyers = Array.from({ length: BUYERS }, () => ({
    rate: 1,
    errands: Array.from({ length: each }, generateSale),
  }));
  if (chance(random, BULK_SHARE)) {
    for (const { errands } of buyers) errands.push(...generateBulkSales(random, paceMs));
  }
  return { ...plan, workers: [...plan.workers, ...buyers] };
}

/** Generates a buyer's last sales: a large one, and one with a range delete. */
function generateBulkSales(random: Random, paceMs: number): Task[] {
  const withRangeDelete = [...generateSteps(random), ...generateRangeDelete(random), ...generateSteps(random)];
  return [generateLargeSteps(random), withRangeDelete].map((steps) => ({
    kind: "sale",
    ...generateTaskTimes(random, paceMs),
    atOnce: 1,
    steps,
  }));
}

function generateRangeDelete(random: Random): SaleStep[] {
  const [prefix, key] = pick(random, [
    [STOCK, STOCK],
    [QUOTA, QUOTA],
    [REVENUE, REVENUE],
    [FEED, `${FEED}0`],
  ] as const);
  const clear: SaleStep = { kind: "deleteRange", prefix };
  const put: SaleStep = { kind: "put", key, value: 1 };
  const add: SaleStep = { kind: "increment", key, by: 1 };
  const get: SaleStep = { kind: "get", key };
  return pick(random, [[clear], [add, clear, get], [add, clear, add], [put, clear, put], [clear, add, get]]);
}

/**
 * Generates a sale of just over 1,024 writes, its order included, or of exactly that many. It leaves few keys behind,
 * because the plan's lists and snapshots travel in tiny pieces.
 */
function generateLargeSteps(random: Random): SaleStep[] {
  const spread = (keys: number, count: number): SaleStep => ({ kind: "spread", prefix: FEED, keys, count });
  const trim: SaleStep = { kind: "deleteRange", prefix: FEED, after: `${FEED}100` };
  return pick<SaleStep[]>(random, [
    [spread(3, 1023)],
    [spread(3, 1024)],
    [{ kind: "get", key: PRICE }, spread(FEW_KEYS, 1030), { kind: "increment", key: STOCK, by: -1, atLeast: 0 }],
    [{ kind: "deleteRange", prefix: FEED }, spread(2, 1030), { kind: "get", key: `${FEED}1` }],
    [spread(1030, 1030), trim],
    [{ kind: "spread", prefix: FEED, keys: 1023, count: 1023, value: 7 }, trim],
    [{ kind: "get", key: PRICE }, { kind: "spread", prefix: FEED, keys: 1100, count: 1100, value: 8 }, trim],
  ]);
}

/** Whether a sale may delete so many keys that each server collects them later, at a time of its own. */
export function leavesGarbage({ workers = [] }: Plan): boolean {
  const steps = workers.flatMap(({ errands }) => errands).flatMap((task) => (task.kind === "sale" ? task.steps : []));
  return steps.some((step) => step.kind === "spread" && step.keys > FEW_KEYS);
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
