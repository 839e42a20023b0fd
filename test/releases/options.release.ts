// A call that a release accepted stays valid. This gives each public call the options of other calls, on the current
// code and on each release. The current code may refuse what a release ignored only if ignoring it loses something.

import net from "node:net";
import { basename } from "node:path";

import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { simulate } from "../../sim/index.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { TABLE } from "../repo/options-table.js";
import { Build } from "./build.js";

const words = (text: string): string[] => text.split(" ");

const OPTIONS = words(
  "signal timeoutMs ttlMs lease onRevision limit after before keysOnly at from progress offsetMs skipMissed onError value " +
    "dataDir readMode maxRaftState maxSessions maxBytes maxWatches connectTimeoutMs diskTimeoutMs onWaiting quorum seed " +
    "limitMs requestId endAt",
);

/** The options that each call refuses although a release ignored them. docs/reference/clerk.md gives the reasons. */
const LOSES_SOMETHING: Readonly<Record<string, string>> = {
  // The key or the lock would never expire.
  "Clerk.append": "ttlMs lease",
  "Clerk.compare": "ttlMs lease",
  "Clerk.transaction": "ttlMs lease at",
  "PaxosKV.put": "ttlMs lease",
  "PaxosKV.set": "ttlMs lease",
  "Clerk.elect": "lease",
  "Clerk.lock": "lease value",
  "Clerk.semaphore": "lease value",
  "Clerk.tryLock": "lease",
  // The call would read or delete other data.
  "Clerk.delete": "value",
  "Clerk.deleteRange": "limit at",
  "Clerk.entry": "at",
  "Clerk.get": "at",
  "Clerk.observe": "timeoutMs at from",
  "Clerk.read": "at",
  "Clerk.watch": "timeoutMs limit after before at",
  "GroupClient.read": "at",
  "PaxosKV.get": "at",
  "ReplicatedService.read": "at",
  "Rsm.read": "at",
  // The work could go on for ever.
  "Clerk.every": "signal timeoutMs lease",
  makeClerk: "signal timeoutMs",
  makePaxosKV: "signal timeoutMs",
  "new Clerks": "signal timeoutMs",
  "new Client": "signal timeoutMs",
  "new Proposer": "signal timeoutMs",
  simulate: "timeoutMs limit",
  // The data would not be in that directory. From here on, `limit` is a misspelling of the option `limits`.
  makePaxos: "dataDir",
  makeRaft: "dataDir",
  makeRsm: "dataDir",
  openStorage: "dataDir",
  startAcceptor: "dataDir",
  startRsm: "dataDir",
  "new ReplicatedService": "limit dataDir",
  startKVServer: "limit dataDir",
  startService: "limit dataDir",
  connectTo: "limit",
  listen: "limit",
};

beforeAll(() => {
  // A call that drops its options falls back to its defaults, and those must not reach a real address.
  const refuse = (): never => {
    throw new Error("the call used a real socket");
  };
  vi.spyOn(net.Socket.prototype, "connect").mockImplementation(refuse);
  vi.spyOn(net.Server.prototype, "listen").mockImplementation(refuse);
  vi.spyOn(process, "emitWarning").mockImplementation(() => {});
});
afterAll(() => void vi.restoreAllMocks());

const FOLDERS = words("kvraft labrpc paxos raft server service shards sim testing tools/labs");
const ADAPTERS = words("keyv unstorage express-session express-rate-limit");
const MODULES = [
  ...FOLDERS.map((folder) => ({ specifier: `kvraft/${basename(folder)}`, path: `../../${folder}/index.js` })),
  ...ADAPTERS.map((name) => ({ specifier: `kvraft/${name}`, path: `../../adapters/${name}.js` })),
];
const exported = await Promise.all(MODULES.map(async ({ path }) => Object.keys(await vi.importActual(path))));

/**
 * Returns the table of calls on a release's modules. The rows of exports that the release lacks fail with a TypeError.
 */
async function tableOf(build: Build): Promise<typeof TABLE> {
  // Before `openStore`, a program got a clerk from a node. The table calls `firstConfig` as soon as it is loaded.
  const substitutes = { openStore: (options) => clerkOfNode(build, options), firstConfig: () => ({}) };
  vi.resetModules();
  for (const [i, { specifier, path }] of MODULES.entries()) {
    const released = build.declarations.has(specifier) ? build.load(specifier) : {};
    const members = exported[i]!.map((name) => [name, released[name] ?? substitutes[name]]);
    vi.doMock(path, () => Object.fromEntries(members));
  }
  return (await import("../repo/options-table.js")).TABLE;
}

async function clerkOfNode(build: Build, { runtime, ...others }) {
  if (Object.keys(others).length > 0) throw new TypeError("the release has no openStore");
  const { LinkNetwork, socketsOf } = build.load("kvraft/sim");
  const sockets = socketsOf(new LinkNetwork(runtime).host("s0"));
  const settings = { nodes: [{ id: 1, host: "s0", port: 7001 }], myid: 1, enableDataPersistence: false };
  const secret = "a secret that is long enough for a test";
  return (await build.load("kvraft/server").startNode({ ...settings, secret, runtime, sockets })).clerk;
}

/**
 * Makes one call of a table with each of `options` in turn. Returns those for whose error, or lack of one, `fits`
 * holds.
 */
async function select(table: typeof TABLE, name: string, options: readonly string[], fits: (error?) => boolean) {
  const selected: string[] = [];
  await simulate({ seed: 1 }, async (runtime) => {
    const call = await Promise.resolve(runtime)
      .then(table[name])
      .catch(() => undefined);
    if (call === undefined) return;
    for (const option of options) {
      const attempt = async (): Promise<void> => {
        const value = option === "signal" ? new AbortController().signal : 1;
        const result = await call({ [option]: value } as never);
        await result?.[Symbol.asyncIterator]?.().next();
      };
      const error = await Promise.race([attempt().catch((thrown) => thrown), runtime.clock.sleep(100)]);
      if (fits(error)) selected.push(option);
    }
  });
  return selected;
}

const isUnknownName = (error?: Error): boolean => /has no option|unknown setting/.test(error?.message ?? "");
const isIgnored = (error?: Error & { code?: string }): boolean =>
  !(error instanceof TypeError) && !["INVALID_ARGUMENT", "CONFIG"].includes(error?.code ?? "");

test("no call refuses an option that a release ignored, unless ignoring it loses something", async () => {
  const refused = new Map<string, string[]>();
  for (const name of Object.keys(TABLE)) refused.set(name, await select(TABLE, name, OPTIONS, isUnknownName));
  const tables: (typeof TABLE)[] = [];
  for (const release of RELEASES) tables.push(await tableOf(Build.of(release)));

  const broken: Record<string, string> = {};
  for (const [name, options] of refused) {
    if (options.length === 0) continue;
    const ignored: string[] = [];
    for (const table of tables) ignored.push(...(await select(table, name, options, isIgnored)));
    if (ignored.length > 0) broken[name] = options.filter((option) => ignored.includes(option)).join(" ");
  }
  expect(broken).toEqual(LOSES_SOMETHING);
});
