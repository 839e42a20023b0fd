// The stores of the benchmark "embedded", behind one interface. Each loads its code only when it is opened, so that a
// start is timed without the code of the others.

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";

import type * as Server from "../../../server/index.js";
import { newValues } from "../values.js";

export const KEYS = 100_000;
export const VALUE_BYTES = 100;
export const newValue = newValues(VALUE_BYTES);
export const keyOf = (i: number): string =>
  `session/${(Math.imul(i + 1, 0x9e3779b1) >>> 0).toString(16).padStart(8, "0")}`;

const LIST_KEYS = 100;
const FILLED_AT_ONCE = 1000;
export const LMDB = "lmdb@3.5.9";
export const IOREDIS = "ioredis@6.2.0";
/** The package's own name leads to its bundle, which is what a user's program loads. */
export const KVRAFT = "kvraft/server";
export const SQLITE = "node:sqlite";
/** SQLite syncs each commit, and has a cache of 64 MiB, which holds the whole database. */
export const SQLITE_SETTINGS = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -65536";

export interface Embedded {
  /** Gives each key a new value, with as few syncs as the store allows. */
  putBatch(keys: readonly string[]): unknown;
  put(key: string, value: string): unknown;
  get(key: string): unknown;
  list(after: string): unknown;
  /** Reads up to `limit` keys, whatever their prefix. */
  scan(after: string, limit: number): unknown;
  close(): unknown;
}

export interface Sqlite {
  exec(sql: string): void;
  prepare(sql: string): Record<"run" | "get" | "all", (...parameters: (string | number)[]) => unknown>;
  close(): void;
}

interface Lmdb extends Pick<Embedded, "put" | "get" | "close"> {
  getRange(range: { start: string; exclusiveStart?: boolean; limit: number }): Iterable<unknown>;
}

export async function putAll(store: Pick<Embedded, "put">, keys: readonly string[]): Promise<void> {
  for (let at = 0; at < keys.length; at += FILLED_AT_ONCE) {
    await Promise.all(keys.slice(at, at + FILLED_AT_ONCE).map(async (key) => store.put(key, newValue())));
  }
}

/** Returns the URL of `kvraft/server` in the release that is built in `path`. */
export function serverOfRelease(path: string): string {
  return pathToFileURL(join(path, "dist/bundle/esm/server.js")).href;
}

async function openKvraft(dataDir: string, module: string): Promise<Embedded> {
  const { openStore } = (await import(module)) as typeof Server;
  const kv = await openStore({ dataDir });
  return {
    putBatch: (keys) => putAll(kv, keys),
    put: (key, value) => kv.put(key, value),
    get: (key) => kv.get(key),
    list: (after) => kv.list("session/", { after, limit: LIST_KEYS }),
    scan: (after, limit) => kv.list("", { after, limit }),
    close: () => kv.close(),
  };
}

/** Opens a database that is tuned for one process. */
export async function openSqlite(file: string): Promise<Sqlite> {
  const { DatabaseSync } = (await import(SQLITE)) as { DatabaseSync: new (path: string) => Sqlite };
  const db = new DatabaseSync(file);
  // Like `openStore`, it keeps its lock, so a get makes no system call. Set first, this also avoids shared memory.
  db.exec(`PRAGMA locking_mode = EXCLUSIVE; ${SQLITE_SETTINGS}`);
  // At the default of 1,000 pages, every fourth batch of puts would pay for a checkpoint.
  db.exec("PRAGMA wal_autocheckpoint = 10000");
  return db;
}

/**
 * Opens each kind of store in a directory. The second argument is the path of a package that this repository does not
 * depend on.
 */
export const OPEN = {
  kvraft: (dataDir: string): Promise<Embedded> => openKvraft(dataDir, KVRAFT),

  release(dataDir: string, path: string): Promise<Embedded> {
    return openKvraft(dataDir, serverOfRelease(path));
  },

  /** A table without row ids is faster for small rows, but gives each row of 1 KB an overflow page. */
  async sqlite(dir: string, _path?: string, hasLargeRows = false): Promise<Embedded> {
    const db = await openSqlite(join(dir, "db"));
    db.exec(`CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value TEXT) ${hasLargeRows ? "" : "WITHOUT ROWID"}`);
    // An upsert changes the row in place, while INSERT OR REPLACE would delete it and rewrite the index.
    const put = db.prepare("INSERT INTO kv VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value");
    const get = db.prepare("SELECT value FROM kv WHERE key = ?");
    const list = db.prepare(`SELECT key, value FROM kv WHERE key > ? ORDER BY key LIMIT ${LIST_KEYS}`);
    const scan = db.prepare("SELECT key, value FROM kv WHERE key > ? ORDER BY key LIMIT ?");
    return {
      putBatch(keys) {
        db.exec("BEGIN");
        for (const key of keys) put.run(key, newValue());
        db.exec("COMMIT");
      },
      put: (key, value) => put.run(key, value),
      get: (key) => (get.get(key) as { value: string }).value,
      list: (after) => list.all(after),
      scan: (after, limit) => scan.all(after, limit),
      close: () => db.close(),
    };
  },

  async lmdb(path: string, lmdb: string): Promise<Embedded> {
    const { open } = createRequire(import.meta.url)(lmdb) as { open(options: object): Lmdb };
    // With `overlappingSync`, lmdb does not promise that a put is synced when it resolves.
    const db = open({ path, noSubdir: false, encoding: "string", overlappingSync: false, noMemInit: true });
    return {
      putBatch: (keys) => putAll(db, keys),
      put: (key, value) => db.put(key, value),
      get: (key) => db.get(key),
      list: (start) => [...db.getRange({ start, limit: LIST_KEYS })],
      scan: (after, limit) => [...db.getRange({ start: after, exclusiveStart: true, limit })],
      close: () => db.close(),
    };
  },
} satisfies Record<string, (dir: string, path: string) => Promise<Embedded>>;

/** Installs "name@version" below a folder with its peers, unless it is there. Returns the path of the package. */
export function install(folder: string, spec: string, ...peers: string[]): string {
  const prefix = resolve(folder, spec);
  const path = join(prefix, "node_modules", spec.slice(0, spec.indexOf("@")));
  const args = ["install", "--silent", "--ignore-scripts", "--prefix", prefix, spec, ...peers];
  if (!existsSync(path)) execFileSync("npm", args);
  return path;
}
