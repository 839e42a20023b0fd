// Models of the places in which a process may run: another kernel, a sandbox, a FUSE mount, or a later boot.

import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { onTestFinished } from "vitest";

import { scratch } from "./nodes.js";

/** Whatever is left out stays real. */
export interface PlaceModel {
  /** An empty id stands for a kernel that shows none. */
  readonly bootId?: string;
  readonly host?: string;
  /** The type of every mount. */
  readonly type?: string;
  readonly device?: number;
  /** How the lock sockets of other processes appear. */
  readonly sockets?: "refusing" | "hidden";
}

export const OTHER_KERNEL: PlaceModel = { bootId: "other", host: "other", sockets: "refusing" };
export const SANDBOX: PlaceModel = { bootId: "", host: "sandbox", type: "9p", sockets: "hidden" };
export const OUTSIDE_SANDBOX: PlaceModel = { sockets: "hidden" };

const PRELOAD = `
  const fs = require("node:fs");
  const net = require("node:net");
  const isForeign = (path) =>
    typeof path === "string" && /lock-\\d.*\\.sock(\\.rpc)?$/.test(path) && !path.includes("lock-" + process.pid + "-");

  const { readFileSync, readdirSync, statSync } = fs;
  // Like a kernel, the model lists the device that the temporary folders report.
  const dev = device ?? statSync(__dirname).dev;
  const numbers = ((dev >> 8) & 0xfff) + ":" + ((dev & 0xff) | ((dev >>> 12) & 0xfff00));
  const mountinfo = "1 1 " + numbers + " / / rw - " + type + " none rw";
  fs.readFileSync = (path, ...rest) => {
    if (bootId !== undefined && String(path).endsWith("boot_id")) return bootId;
    if (type !== undefined && String(path).endsWith("mountinfo")) return mountinfo;
    return readFileSync(path, ...rest);
  };
  if (host !== undefined) require("node:os").hostname = () => host;
  if (device !== undefined) {
    fs.statSync = (path, options) => {
      const stats = statSync(path, options);
      return options?.bigint && stats?.isDirectory() ? Object.assign(stats, { dev: BigInt(device) }) : stats;
    };
  }

  const { connect } = net;
  if (sockets !== undefined) net.connect = (path, ...rest) => connect(isForeign(path) ? __filename : path, ...rest);
  if (sockets === "hidden") {
    const { readdir, rm } = fs.promises;
    const shown = (names) => names.filter((name) => !isForeign(name));
    fs.readdirSync = (...args) => shown(readdirSync(...args));
    fs.promises.readdir = async (...args) => shown(await readdir(...args));
    fs.promises.rm = async (path, options) => (isForeign(path) ? undefined : rm(path, options));
  }

  const timing = Object.getPrototypeOf(performance);
  const { now } = timing;
  timing.now = () => now.call(performance) - (globalThis.suspendedMs ?? 0);
  require("node:module").syncBuiltinESMExports();`;

/** Returns the flags with which Node runs in a place. Its monotonic clock lags by `globalThis.suspendedMs`. */
export function flagsOf(place: PlaceModel): string[] {
  const preload = join(scratch(), "place.cjs");
  writeFileSync(preload, `const { bootId, host, type, device, sockets } = ${JSON.stringify(place)};${PRELOAD}`);
  return ["--require", preload];
}

/**
 * Counts the rounds of questions in a directory. Each has its own random id, and lasts for as long as a start waits.
 */
export function countWaits(dataDir: string): () => number {
  const ids = new Set<string>();
  const timer = setInterval(() => {
    const names = readdirSync(dataDir, { recursive: true, encoding: "utf8" });
    for (const name of names) if (name.includes(".ask-")) ids.add(name.slice(-12));
  }, 20);
  onTestFinished(() => clearInterval(timer));
  return () => ids.size;
}
