// The load of the benchmark `embedded --sale`: the sale of ../sale.ts on `openStore`, beside SQLite.

import { join } from "node:path";

import { openStore } from "kvraft/server";
import { BUYERS, cellsOfRates, FIRST_STOCK, kvraftShop, measureShops, orderOf, PRICE, type Shop } from "../sale.js";
import { openSqlite, type Sqlite } from "./embedded.js";

/** Commits each sale. The counters share one page and the orders are appended, so a commit writes only two pages. */
function sqliteShop(db: Sqlite, readsPrice: boolean): Shop {
  db.exec("CREATE TABLE counters (key TEXT PRIMARY KEY, value INTEGER) WITHOUT ROWID");
  db.exec("CREATE TABLE orders (id INTEGER PRIMARY KEY, body TEXT)");
  db.exec(`INSERT INTO counters VALUES ('stock', ${FIRST_STOCK}), ('revenue', 0), ('price', ${PRICE})`);
  const begin = db.prepare("BEGIN");
  const read = db.prepare("SELECT value FROM counters WHERE key = ?");
  const lowerStock = db.prepare("UPDATE counters SET value = value - 1 WHERE key = 'stock' AND value > 0");
  const addRevenue = db.prepare("UPDATE counters SET value = value + ? WHERE key = 'revenue'");
  const addOrder = db.prepare("INSERT INTO orders VALUES (?, ?)");
  const commit = db.prepare("COMMIT");
  const valueOf = (row: unknown): number => (row as { value: number }).value;
  return {
    async sell(order) {
      begin.run();
      const price = readsPrice ? valueOf(read.get("price")) : PRICE;
      if ((lowerStock.run() as { changes: number }).changes === 0) throw new Error("the item is sold out");
      addRevenue.run(price);
      addOrder.run(order, JSON.stringify(orderOf(price)));
      commit.run();
    },
    totals: async () => ({
      stock: valueOf(read.get("stock")),
      revenue: valueOf(read.get("revenue")),
      orders: valueOf(db.prepare("SELECT count(*) AS value FROM orders").get()),
    }),
  };
}

/** Returns a table with a row for each form of the sale. */
export async function compareSales(folder: string, rounds: number, turnMs: number): Promise<string[][]> {
  await using kv = await openStore({ dataDir: join(folder, "kvraft") });
  const db = await openSqlite(join(folder, "sqlite"));
  const pricedDb = await openSqlite(join(folder, "sqlite-priced"));
  const shops = {
    increments: await kvraftShop([kv], "increments"),
    sqlite: sqliteShop(db, false),
    ordinary: await kvraftShop([kv], "ordinary"),
    priced: await kvraftShop([kv], "priced"),
    pricedSqlite: sqliteShop(pricedDb, true),
  };
  const rates = await measureShops(shops, rounds, turnMs);
  db.close();
  pricedDb.close();
  return [
    [`sales/s, ${BUYERS} buyers`, "kvraft", "SQLite", "ratio (range)"],
    ["increments", ...cellsOfRates(rates.increments, rates.sqlite)],
    ["increments, after reading a price", ...cellsOfRates(rates.priced, rates.pricedSqlite)],
    ["an ordinary transaction", ...cellsOfRates(rates.ordinary, rates.sqlite)],
  ];
}
