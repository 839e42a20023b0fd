// Builds the built-in modules of Node that a simulated service imports. Each boot (one start of the service) gets its
// own views: copies of the real modules, in which I/O is simulated or refused. A module that this file does not name is
// refused.
//
// `refusingView(endpoint, id, real, own, allowed)` from view.ts builds most views. It copies the module `real`, and
// replaces the members that `own` has. Each remaining function fails the test when it is called, unless its name
// matches the pattern `allowed`.

import { EventEmitter } from "node:events";
import type * as http from "node:http";
import type * as net from "node:net";
import { PassThrough } from "node:stream";

import {
  callbackIn,
  notSimulated,
  ownGlobalAgent,
  systemError,
  type Endpoint,
  type RealWork,
} from "../network/index.js";
import { cryptoView } from "./crypto.js";
import type { Files } from "./files.js";
import { moduleView, type ModuleContext } from "./node-module.js";
import { realProcess } from "./resolve.js";
import { constant, deferred, promised, refusingView, viewOf, type Callable, type View } from "./view.js";
import { zlibView } from "./zlib.js";

/** What the views need of their boot. */
export interface BuiltinContext extends ModuleContext {
  readonly name: string;
  readonly realWork: RealWork;
  readonly process: { readonly argv: readonly string[]; readonly env: NodeJS.ProcessEnv };
  readonly console: object;
  files(): Files;
  provide(id: string): unknown;
  /** Registers what to do at the end of the boot. */
  onEnd(cleanUp: () => void): void;
}

/** These do no I/O, or follow the simulation already. All boots get the real module. */
const SHARED_MODULES =
  /^(assert|buffer|constants|diagnostics_channel|events|path|punycode|querystring|readline|stream|string_decoder|timers|url|util\/types|vm)(\/|$)/;
/**
 * Libraries load these in case they need them. So loading them succeeds, and calling one of their functions is refused,
 * unless its name matches the pattern. `/^$/` allows no function.
 */
const LOAD_ONLY_MODULES: Readonly<Record<string, RegExp>> = {
  child_process: /^$/,
  dgram: /^$/,
  http2: /^Http2Server(Request|Response)$/,
  inspector: /^url$/,
};

/** The home folder of a service whose environment names none. Debian gives it to users that have no home. */
const NO_HOME = "/nonexistent";

const nothing = (): void => {};
const real = (name: string): View => realProcess.getBuiltinModule(name) as View;

const VIEWS: Readonly<Record<string, (context: BuiltinContext) => unknown>> = {
  process: ({ process }) => process,
  console: ({ console }) => console,
  fs: ({ files }) => files().view,
  "fs/promises": ({ files }) => files().promises,
  crypto: ({ realWork }) => cryptoView(realWork),
  zlib: ({ realWork }) => zlibView(realWork),
  util: utilView,
  net: () => viewOf(real("net")),
  http: ({ endpoint }) => httpView(endpoint, "http", {}),
  https: ({ endpoint }) =>
    httpView(endpoint, "https", secureServers({ plainModule: "http", callbackEvent: "request" })),
  tls: tlsView,
  dns: dnsView,
  "dns/promises": ({ provide }) => (provide("node:dns") as View)["promises"],
  os: osView,
  v8: ({ endpoint }) => {
    const own = frozenReadings("v8", ["getHeapStatistics", "getHeapSpaceStatistics", "getHeapCodeStatistics"]);
    // The pattern allows `serialize`, `deserialize`, and classes such as `Serializer`.
    return refusingView(endpoint, "node:v8", real("v8"), own, /erialize/);
  },
  tty: ({ endpoint }) => refusingView(endpoint, "node:tty", real("tty"), { isatty: () => false }),
  perf_hooks: perfHooksView,
  async_hooks: asyncHooksView,
  module: moduleView,
  worker_threads: ({ endpoint }) => {
    const own = { isMainThread: true, threadId: 0, parentPort: null, workerData: null };
    // The pattern allows the functions that need no other thread, such as `markAsUntransferable` and
    // `getEnvironmentData`.
    return refusingView(endpoint, "node:worker_threads", real("worker_threads"), own, /^(markAs|isMarked|get)/);
  },
  cluster: ({ endpoint }) => {
    const fork = (): never => endpoint.refuse("fork of node:cluster", "node:cluster", "run a worker's entry file");
    return Object.assign(new EventEmitter(), { isPrimary: true, isMaster: true, isWorker: false, workers: {}, fork });
  },
};

/** @throws KvraftError (NOT_SIMULATED), which a library may catch if the module is optional for it. */
export function builtinView(id: string, context: BuiltinContext): unknown {
  const name = id.slice("node:".length);
  if (SHARED_MODULES.test(name) && real(name) !== undefined) return real(name);
  if (Object.hasOwn(VIEWS, name)) return VIEWS[name]?.(context);
  if (Object.hasOwn(LOAD_ONLY_MODULES, name)) {
    return refusingView(context.endpoint, id, real(name), {}, LOAD_ONLY_MODULES[name]);
  }
  throw notSimulated(id, id);
}

/** Returns replacements for the named functions that always repeat their first result, so that all runs are equal. */
function frozenReadings(module: string, names: readonly string[]): View {
  return Object.fromEntries(names.map((name) => [name, constant(name, real(module)[name] as Callable)]));
}

function utilView({ process }: BuiltinContext): View {
  const parseArgs = (config?: object): unknown =>
    (real("util")["parseArgs"] as Callable)({ args: process.argv.slice(2), ...config });
  return viewOf(real("util"), { parseArgs });
}

function osView({ name, endpoint, process }: BuiltinContext): View {
  const homedir = (): string => process.env["HOME"] ?? process.env["USERPROFILE"] ?? NO_HOME;
  const userInfo: Callable = (options) => ({
    ...((real("os")["userInfo"] as Callable)(options) as object),
    homedir: homedir(),
  });
  const own = {
    ...frozenReadings("os", ["cpus", "freemem", "loadavg", "uptime"]),
    networkInterfaces: () => ({}),
    homedir,
    userInfo,
    hostname: () => name,
  };
  // All other functions are allowed, except `setPriority`.
  return refusingView(endpoint, "node:os", real("os"), own, /^(?!setPriority)/);
}

function httpView(endpoint: Endpoint, name: string, own: View): View {
  const module = real(name) as unknown as typeof http;
  const holder = ownGlobalAgent(endpoint, module);
  // `globalAgent: undefined` keeps `viewOf` from copying the real agent. The accessors then expose the endpoint's own.
  return Object.defineProperty(viewOf(module, { ...own, globalAgent: undefined }), "globalAgent", {
    get: () => holder.globalAgent,
    set: (agent: http.Agent) => {
      holder.globalAgent = agent;
    },
  });
}

function tlsView({ endpoint }: BuiltinContext): View {
  // The real `TLSSocket` is refused, except around a `PassThrough`. Some libraries construct such a socket as they
  // load, and it does no I/O.
  const TLSSocket = new Proxy(real("tls")["TLSSocket"] as Callable, {
    construct: (target, args: unknown[], newTarget) => {
      if (!(args[0] instanceof PassThrough)) endpoint.refuse("TLSSocket of node:tls", "node:tls");
      return Reflect.construct(target, args, newTarget) as object;
    },
  });
  const servers = secureServers({ plainModule: "net", callbackEvent: "secureConnection" });
  const own = { ...servers, TLSSocket, createSecureContext: () => ({}) };
  return refusingView(endpoint, "node:tls", real("tls"), own, /* allowed */ /^(connect|checkServerIdentity|get\w+)$/);
}

/**
 * Returns `createServer` and `Server` for `node:https` or `node:tls`. Simulated TLS is plain text, so a secure server
 * is one of `plainModule` that ignores its certificate. The callback of `createServer` listens for `callbackEvent`.
 */
function secureServers({ plainModule, callbackEvent }: { plainModule: "http" | "net"; callbackEvent: string }): View {
  const Server = real(plainModule)["Server"] as typeof net.Server;
  const createServer = function (...args: unknown[]): net.Server {
    const server = new Server(args.find((each) => typeof each === "object") as object);
    // There is no handshake, so each connection is secure at once. Both kinds of servers announce that.
    server.prependListener("connection", (socket) => Object.assign(socket, { encrypted: true }));
    server.on("connection", (socket) => server.emit("secureConnection", socket));

    const callback = callbackIn(args);
    if (callback !== undefined) server.on(callbackEvent, callback);
    return Object.assign(server, { setSecureContext: nothing });
  };
  return { createServer, Server: createServer };
}

function dnsView({ endpoint }: BuiltinContext): View {
  const { names, place } = endpoint;
  const addressOf = (name: unknown): string => {
    const host = names.find(String(name), place.host);
    if (host === undefined) throw systemError("getaddrinfo", "ENOTFOUND", String(name), { hostname: name });
    return names.addressOf(host.name, place.host);
  };
  const lookup: Callable = (name, options) => {
    const found = { address: addressOf(name), family: 4 };
    return Reflect.get(Object(options), "all") === true ? [found] : found;
  };
  const resolve4: Callable = (name) => [addressOf(name)];

  const settings = { setDefaultResultOrder: nothing, setServers: nothing };
  const ownPromises = { ...settings, lookup: promised(lookup), resolve4: promised(resolve4) };
  const own = {
    ...settings,
    lookup: deferred(lookup, lookupCallbackArguments),
    resolve4: deferred(resolve4),
    promises: refusingView(endpoint, "node:dns/promises", real("dns/promises"), ownPromises, /^get/),
  };
  return refusingView(endpoint, "node:dns", real("dns"), own, /^get/);
}

/** The callback of `dns.lookup` gets `(error, addresses)` with the option `all`, or else `(error, address, family)`. */
function lookupCallbackArguments(found: unknown): unknown[] {
  if (Array.isArray(found)) return [found];
  const { address, family } = found as { address: string; family: number };
  return [address, family];
}

/** A simulated event loop is never late, and its garbage collections are not those of the test's process. */
function perfHooksView(): View {
  const createHistogram = real("perf_hooks")["createHistogram"] as () => object;
  return viewOf(real("perf_hooks"), {
    monitorEventLoopDelay: () => Object.assign(createHistogram(), { enable: () => true, disable: () => true }),
    PerformanceObserver: class {
      observe = nothing;
      disconnect = nothing;
    },
  });
}

/**
 * Before Node 24, an AsyncLocalStorage that is never disabled keeps its boot in memory, and slows down every promise.
 */
function asyncHooksView({ endpoint, onEnd }: BuiltinContext): View {
  const AsyncLocalStorage = new Proxy(real("async_hooks")["AsyncLocalStorage"] as Callable, {
    construct: (target, args, newTarget) => {
      const storage = Reflect.construct(target, args, newTarget) as { disable(): void };
      onEnd(() => storage.disable());
      return storage;
    },
  });
  // All other functions are allowed, except `createHook`.
  return refusingView(endpoint, "node:async_hooks", real("async_hooks"), { AsyncLocalStorage }, /^(?!createHook)/);
}
