// The load of the benchmark `embedded --sale`: the sale of ../sale.ts on `openStore`, beside SQLite or a release.

import { join } from "node:path";

import * as kvraft from "kvraft/server";
import {
  BUYERS,
  cellsOfRates,
  FIRST_STOCK,
  kvraftShop,
  measureShops,
  orderOf,
  PRICE,
  showingStock,
  type Shop,
} from "../sale.js";
import { openSqlite, serverOfRelease, type Sqlite } from "./embedded.js";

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
    stock: async () => valueOf(read.get("stock")),
    totals: async () => ({
      stock: valueOf(read.get("stock")),
      revenue: valueOf(read.get("revenue")),
      orders: valueOf(db.prepare("SELECT count(*) AS value FROM orders").get()),
    }),
  };
}

/** The forms of the sale, and the titles of their rows. */
const TITLES = {
  increments: "increments",
  shown: "increments, beside a get of the stock",
  priced: "increments, after reading a price",
  ordinary: "an ordinary transaction",
};
type Form = keyof typeof TITLES;

/** One store's shops. */
interface Side extends AsyncDisposable {
  readonly shops: Readonly<Record<Form, Shop>>;
}

async function kvraftSide(dataDir: string, server: typeof kvraft): Promise<Side> {
  const kv = await server.openStore({ dataDir });
  const shops = {
    increments: await kvraftShop([kv], "increments", server),
    shown: showingStock(await kvraftShop([kv], "increments", server)),
    priced: await kvraftShop([kv], "priced", server),
    ordinary: await kvraftShop([kv], "ordinary", server),
  };
  return { shops, [Symbol.asyncDispose]: () => kv.close() };
}

async function releaseSide(dataDir: string, path: string): Promise<Side> {
  const server = (await import(serverOfRelease(path))) as typeof kvraft;
  if (server.incrementOnCommit === undefined) throw new Error("--sale needs 0.10.0 or a later release as --rival");
  return kvraftSide(dataDir, server);
}

/** SQLite runs one transaction at a time, so its ordinary transaction is the same as its increments. */
async function sqliteSide(folder: string): Promise<Side> {
  const databases: Sqlite[] = [];
  const open = async (form: Form): Promise<Shop> => {
    const db = await openSqlite(join(folder, `sqlite-${form}`));
    databases.push(db);
    return sqliteShop(db, form === "priced");
  };
  const shops = {
    increments: await open("increments"),
    shown: showingStock(await open("shown")),
    priced: await open("priced"),
    ordinary: await open("ordinary"),
  };
  return { shops, [Symbol.asyncDispose]: async () => databases.forEach((db) => db.close()) };
}

/** Returns a table with a row for each form of the sale. The rival is the release built in `path`, or else SQLite. */
export async function compareSales(folder: string, rounds: number, turnMs: number, path?: string): Promise<string[][]> {
  await using rival = await (path === undefined ? sqliteSide(folder) : releaseSide(join(folder, "release"), path));
  await using own = await kvraftSide(join(folder, "kvraft"), kvraft);
  const forms = Object.keys(TITLES) as Form[];
  const shops = {} as Record<`${"own" | "rival"} ${Form}`, Shop>;
  // The two shops of a row take their turns one after the other, so that they meet the same disk.
  for (const form of forms) {
    shops[`own ${form}`] = own.shops[form];
    shops[`rival ${form}`] = rival.shops[form];
  }
  const rates = await measureShops(shops, rounds, turnMs);
  return [
    [`sales/s, ${BUYERS} buyers`, "kvraft", path === undefined ? "SQLite" : "release", "ratio (range)"],
    ...forms.map((form) => [TITLES[form], ...cellsOfRates(rates[`own ${form}`], rates[`rival ${form}`])]),
  ];
}
