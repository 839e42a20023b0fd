// Builds the `kvraft` modules that a simulated service imports. Each start of the service gets its own module objects,
// in which `connect` leads to the simulated cluster, and `openStore` to a store in memory. Calls that would need real
// I/O, such as `startNode`, fail the test with NOT_SIMULATED.

import * as rateLimit from "../../adapters/express-rate-limit.js";
import * as session from "../../adapters/express-session.js";
import * as keyv from "../../adapters/keyv.js";
import * as unstorage from "../../adapters/unstorage.js";
import * as main from "../../index.js";
import { coreOf, withDefaultTimeout, type Clerk } from "../../kvraft/internal.js";
import * as queue from "../../queue/index.js";
import { checkOptions, checkSettingNames, Internal, poll, type Runtime } from "../../runtime/index.js";
import * as server from "../../server/index.js";
import { CLIENT_OPTIONS, withConfigErrors } from "../../server/internal.js";
import type { Endpoint } from "../network/index.js";
import { refusingView, type View } from "./view.js";

/** The simulated cluster, as one start of a service sees it. */
export interface StoreAccess {
  readonly runtime: Runtime;
  makeClerk(): Clerk;
  /** Returns each server's role and term, or null if this machine cannot reach it. */
  servers(): ({ readonly isLeader: boolean; readonly term: number } | null)[];
}

const MODULES: Readonly<Record<string, object>> = {
  kvraft: main,
  "kvraft/express-rate-limit": rateLimit,
  "kvraft/express-session": session,
  "kvraft/keyv": keyv,
  "kvraft/queue": queue,
};

/** These exports of kvraft/server do no I/O of their own, so a service gets the real ones. */
const WITHOUT_IO = /Error$|^(countKeys|deleteRangeOnCommit|incrementOnCommit|listOptions|parseJSON)$/;

const READY_TIMEOUT_MS = 5000;
const READY_POLL_MS = 50;
const OPERATOR_CALLS = ["backup", "canStop", "members", "shards", "snapshot", "transferLeadership", "users", "verify"];
const USE_CONNECT = "use connect(), which leads to the simulated cluster, or openStore() without a dataDir";

/**
 * Returns a service's copy of the module `id`, such as "kvraft/server", or undefined if services cannot use it.
 * `endpoint` stands for the service's process: `refuse` fails the test, and `keepAlive` keeps the process running.
 */
export function kvraftView(id: string, endpoint: Endpoint, access: StoreAccess): object | undefined {
  if (id === "kvraft/unstorage") {
    const refused = (): never =>
      endpoint.refuse(`the default export of ${id}`, id, "use kvraftDriver(connect().clerk)");
    return { __esModule: true, ...unstorage, default: refused };
  }
  if (id !== "kvraft/server") return MODULES[id] && { __esModule: true, ...MODULES[id] };
  const refuse = (what: string): never => endpoint.refuse(`${what} of kvraft/server`, id, USE_CONNECT);
  const connect = (...args: unknown[]): object => clientOf(endpoint, access, args);
  const own: View = {
    connect,
    KvClient: function (options: unknown): object {
      return connect(options);
    },
    startNode: () => refuse("startNode"),
    openStore: async (options: server.StoreOptions = {}): Promise<server.Store> => {
      if (options?.dataDir !== undefined) refuse("a dataDir in openStore");
      const runtime = { ...access.runtime, [Internal.runningJobs]: new Map() };
      const store = await server.openStore(typeof options === "object" ? { ...options, runtime } : options);
      // As a real store or client does, this one keeps its process from exiting until it is closed.
      endpoint.keepAlive(store, true);
      coreOf(store)?.intercept((call, next) =>
        call.facts.closes ? (next(call) as Promise<void>).finally(() => endpoint.keepAlive(store, false)) : next(call),
      );
      return store;
    },
  };
  return refusingView(endpoint, id, server, own, WITHOUT_IO);
}

/** Returns the simulated `KvClient` for a call of `connect`. It ignores the addresses and credentials in `args`. */
function clientOf(endpoint: Endpoint, access: StoreAccess, args: readonly unknown[]): object {
  const settings = args.filter((each) => typeof each === "object" && !Array.isArray(each));
  const options = Object.assign({}, ...settings) as server.ClientSettings;
  withConfigErrors(() => checkSettingNames("connect", options, CLIENT_OPTIONS));
  const { timeoutMs = Infinity } = options;
  const clerks: Clerk[] = [];
  const makeClerk = (): Clerk => {
    const clerk = access.makeClerk();
    clerks.push(clerk);
    return withDefaultTimeout(clerk, timeoutMs);
  };
  const close = async (): Promise<void> => {
    await Promise.all(clerks.map((clerk) => clerk[Symbol.asyncDispose]()));
    endpoint.keepAlive(client, false);
  };
  const describeOutage = (): string =>
    access.servers().some(Boolean) ? "" : "no server of the simulated cluster answers";
  const client = {
    clerk: makeClerk(),
    nodes: access.servers().map((_, index) => index + 1),
    makeClerk,
    describeOutage,
    ready: async (limits: { timeoutMs?: number } = {}): Promise<void> => {
      checkOptions("ready", limits, ["timeoutMs"]);
      const polling = { intervalMs: READY_POLL_MS, timeoutMs: limits.timeoutMs ?? READY_TIMEOUT_MS };
      const isReady = await poll(access.runtime.clock, polling, () => describeOutage() === "");
      if (!isReady) throw new server.UnavailableError(`no node can be reached. ${describeOutage()}`);
    },
    status: async () => access.servers().map(sampleOf),
    close,
    [Symbol.asyncDispose]: close,
  };
  for (const name of OPERATOR_CALLS) {
    const advice = "a simulated client has Clerks, ready, status and close, so test that part against a real cluster";
    Object.defineProperty(client, name, { get: () => endpoint.refuse(`client.${name}`, "kvraft/server", advice) });
  }
  endpoint.keepAlive(client, true);
  return client;
}

function sampleOf(state: { isLeader: boolean; term: number } | null, index: number): object {
  const id = index + 1;
  const kv = state && { kind: "kv", failure: null, role: state.isLeader ? "leader" : "follower", term: state.term };
  return {
    id,
    address: `s${index}:7001`,
    status: kv && { id, groups: { kv } },
    error: kv ? null : "it does not answer",
  };
}
