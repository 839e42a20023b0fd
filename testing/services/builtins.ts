// Builds the built-in modules of Node that a simulated service imports. Each boot (one start of the service) gets its
// own views: copies of the real modules, in which I/O is simulated or refused. A module that this file does not name is
// refused.
//
// `refusingView(endpoint, id, real, own, allowed)` from view.ts builds most views. It copies the module `real`, and
// replaces the members that `own` has. Each remaining function fails the seed when it is called, unless its name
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
import { realProcess } from "./resolve.js";
import { constant, deferred, promised, refusingView, viewOf, type Callable, type View } from "./view.js";
import { zlibView } from "./zlib.js";

/** What the views need of their boot. */
export interface BuiltinContext {
  readonly name: string;
  readonly endpoint: Endpoint;
  readonly realWork: RealWork;
  readonly process: { readonly argv: readonly string[]; readonly env: NodeJS.ProcessEnv };
  readonly console: object;
  files(): Files;
  provide(id: string): unknown;
  createRequire(file: string | URL): unknown;
  /** Reports that the program has replaced a function of Node's loader, which has no effect. */
  onHook(refusal: Error): void;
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
const HARMLESS_IN_MODULE = /^(isBuiltin|findSourceMap|SourceMap|wrap|_nodeModulePaths)$/;
const HOOK_ADVICE =
  "for aliases or a compiler, run your build so that its output needs no hook; " +
  "for a tracing agent, turn it off, or replace its package with a fake through the option modules of run";

const nothing = (): void => {};
const real = (name: string): View => realProcess.getBuiltinModule(name) as View;

const VIEWS: Readonly<Record<string, (context: BuiltinContext) => unknown>> = {
  process: ({ process }) => process,
  console: ({ console }) => console,
  fs: ({ files }) => files().view,
  "fs/promises": ({ files }) => files().promises,
  crypto: ({ realWork }) => cryptoView(realWork),
  zlib: ({ realWork }) => zlibView(realWork),
  util: ({ process }) => {
    const parseArgs = (config?: object): unknown =>
      (real("util")["parseArgs"] as Callable)({ args: process.argv.slice(2), ...config });
    return viewOf(real("util"), { parseArgs });
  },
  net: () => viewOf(real("net")),
  http: ({ endpoint }) => httpView(endpoint, "http", {}),
  https: ({ endpoint }) => httpView(endpoint, "https", secureServers("http", "request")),
  tls: ({ endpoint }) => {
    // Some libraries wrap a stream in memory as they load, which does no I/O.
    const TLSSocket = new Proxy(real("tls")["TLSSocket"] as Callable, {
      construct: (target, args: unknown[], newTarget) => {
        if (!(args[0] instanceof PassThrough)) endpoint.refuse("TLSSocket of node:tls", "node:tls");
        return Reflect.construct(target, args, newTarget) as object;
      },
    });
    const own = { ...secureServers("net", "secureConnection"), TLSSocket, createSecureContext: () => ({}) };
    return refusingView(endpoint, "node:tls", real("tls"), own, /* allowed */ /^(connect|checkServerIdentity|get\w+)$/);
  },
  dns: dnsView,
  "dns/promises": ({ provide }) => (provide("node:dns") as View)["promises"],
  os: ({ name, endpoint, process }) => {
    const homedir = (): string => process.env["HOME"] ?? process.env["USERPROFILE"] ?? NO_HOME;
    const userInfo: Callable = (options) => ({
      ...((real("os")["userInfo"] as Callable)(options) as object),
      homedir: homedir(),
    });
    const own = { ...frozenReadings("os", ["cpus", "freemem", "loadavg", "uptime"]), networkInterfaces: () => ({}) };
    return refusingView(
      endpoint,
      "node:os",
      real("os"),
      { ...own, homedir, userInfo, hostname: () => name },
      // All other functions are allowed, except `setPriority`.
      /^(?!setPriority)/,
    );
  },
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

/**
 * Builds the view of `node:module`. The boot's loader (loader.ts) calls no hooks, so each way to install one is
 * reported:
 *
 * - A patch of `Module.prototype` throws.
 * - A call of `register` or `registerHooks` fails the seed.
 * - A patch of `_load` or `_resolveFilename` has no effect, and causes a warning.
 */
function moduleView({ endpoint, createRequire, onHook }: BuiltinContext): View {
  const refusalOf = (name: string): Error =>
    notSimulated(`the hook ${name} of node:module`, "node:module", HOOK_ADVICE);
  const refusePatch = (_: object, name: string | symbol): never => {
    throw refusalOf(`prototype.${String(name)}`);
  };

  // `Module.prototype` has a working `require`, and accepts no patches.
  function require(this: { filename?: string } | undefined, specifier: string): unknown {
    // This is the test's `process`. Every boot has the same working directory.
    return (createRequire(this?.filename ?? `${process.cwd()}/`) as Callable)(specifier);
  }
  const prototypeMethods = refusingView(endpoint, "node:module", real("module")["prototype"] as object, { require });
  const prototype = new Proxy(prototypeMethods, { defineProperty: refusePatch });

  // `members` holds the module's exports, and `view` watches them for patches.
  const own: View = { createRequire, prototype, enableCompileCache: () => ({}), syncBuiltinESMExports: nothing };
  for (const name of ["register", "registerHooks"].filter((each) => each in real("module"))) {
    own[name] = () => endpoint.refuse(`${name} of node:module`, "node:module", HOOK_ADVICE);
  }
  const members = refusingView(endpoint, "node:module", { ...real("module") }, own, HARMLESS_IN_MODULE);
  const view = new Proxy(members, {
    defineProperty: (_, name, descriptor) => {
      if (name === "_load" || name === "_resolveFilename") onHook(refusalOf(name));
      return Reflect.defineProperty(members, name, descriptor);
    },
  });

  // The export `Module` offers the same members again. It reads from and writes to the view, so that a patch such as
  // `Module._load = ...` does not reach the loader of the test's process.
  members["Module"] = new Proxy(members["Module"] as Callable, {
    get: (target, name) => Reflect.get(name in members ? members : target, name),
    set: (_, name, value) => Reflect.set(view, name, value),
  });
  return view;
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

/** TLS is plain text, so a secure server is a plain one that ignores its certificate. */
function secureServers(plainModule: "http" | "net", event: string): View {
  const Server = real(plainModule)["Server"] as typeof net.Server;
  const createServer = function (...args: unknown[]): net.Server {
    const server = new Server(args.find((each) => typeof each === "object") as object);
    server.prependListener("connection", (socket) => Object.assign(socket, { encrypted: true }));
    server.on("connection", (socket) => server.emit("secureConnection", socket));
    const listener = callbackIn(args);
    return Object.assign(listener === undefined ? server : server.on(event, listener), { setSecureContext: nothing });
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
    // The callback gets `(error, addresses)` with the option `all`, and otherwise `(error, address, family)`.
    lookup: deferred(lookup, (found) => (Array.isArray(found) ? [found] : Object.values(found as object))),
    resolve4: deferred(resolve4),
    promises: refusingView(endpoint, "node:dns/promises", real("dns/promises"), ownPromises, /^get/),
  };
  return refusingView(endpoint, "node:dns", real("dns"), own, /^get/);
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
