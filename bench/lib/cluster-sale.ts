// The part "sale" of the benchmark `etcd`: the sale of sale.ts on three nodes. etcd cannot add on its servers, so the
// increments are compared with kvraft's own ordinary transactions.

import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { startNodes } from "./nodes.js";
import { ROOT } from "./package.js";
import { BUYERS, cellsOfRates, kvraftShop, measureShops, type TransactionOf } from "./sale.js";

const EXAMPLE = pathToFileURL(join(ROOT, "examples/combined-transactions.mjs")).href;
const CLERK_COUNTS = [1, 8];

/** Yields the header of a table, and then each row as soon as it is measured. Each Clerk has its own connection. */
export async function* compareSales(folder: string, rounds: number, turnMs: number): AsyncIterable<string[]> {
  const { combineTransactions } = (await import(EXAMPLE)) as { combineTransactions: TransactionOf };
  await using nodes = await startNodes(folder);
  yield [`sales/s, ${BUYERS} buyers`, "Clerks", "this way", "ordinary transactions", "ratio (range)"];
  for (const count of CLERK_COUNTS) {
    const clients = Array.from({ length: count }, () => nodes.connect());
    const clerks = clients.map(({ clerk }) => clerk);
    const shops = {
      increments: await kvraftShop(clerks, "increments"),
      ordinary: await kvraftShop(clerks, "ordinary"),
      priced: await kvraftShop(clerks, "priced"),
      combined: await kvraftShop(clerks, "ordinary", undefined, combineTransactions),
    };
    const rates = await measureShops(shops, rounds, turnMs).finally(() =>
      Promise.all(clients.map((client) => client.close())),
    );
    yield ["increments, at a fixed price", String(count), ...cellsOfRates(rates.increments, rates.ordinary)];
    yield ["the increments read a price", String(count), ...cellsOfRates(rates.priced, rates.ordinary)];
    yield ["combined transactions", String(count), ...cellsOfRates(rates.combined, rates.ordinary)];
  }
}
