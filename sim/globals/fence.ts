// The fence: wrappers around Node's file, network and process functions, which refuse the real I/O of simulated code
// before it happens. Calls from other code pass through. After a refusal the run (the simulation) fails, and the call
// never completes, as on a crashed machine. Throwing would not do, because a loop that retries at once would keep the
// run from ending.
//
// Each wrapper hands its calls to a `Handler`, which either serves the call itself, or calls `proceed` to reach Node's
// real function. This file has three parts: the handlers that refuse I/O; the stand-ins, with which a run can simulate
// some of that I/O instead; and the installation of the wrappers.

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import type { Socket } from "node:net";

import { writeHeadWithVirtualDate } from "./date-header.js";
import { FILE_IO, NETWORK_IO, refusalOf, unwatched, type RealWork } from "./real-io.js";
import type { Scopes, StandIns, WrappedCall } from "./scope.js";
import { ifSimulated, wrap, type CallingRun, type Handler } from "./wrap.js";

/** The calls that a logger makes with descriptor 1 or 2. */
const OUTPUT_CALLS = new Set(["write", "writev", "writeFile", "appendFile", "fsync"]);
const GLOBAL_DISPATCHER = Symbol.for("undici.globalDispatcher.1");
const DNS_CALL = /^(lookup|resolve|reverse)/;

/** What a refused call does in place of its work. */
type Refused = (self: unknown, error: Error) => unknown;
const neverCallsBack: Refused = () => undefined;
const neverSettles: Refused = () => new Promise(() => {});
const returnsSelf: Refused = (self) => self;
const throws: Refused = (_self, error) => {
  throw error;
};

/**
 * Returns a handler that fails the calling run, and does `instead` in place of the work. A few callers are exempt, such
 * as the test runner. Their calls run `unwatched`, so that the I/O inside them is not checked again.
 */
function refusing(work: RealWork, instead: Refused): Handler {
  return ifSimulated(callingRun, (call, run) => {
    // `refusalOf` reads the stack to find the caller. It returns no error if the call may proceed.
    const error = refusalOf(run, work, call.callee);
    return error === undefined ? unwatched(call.proceed) : instead(call.self, error);
  });
}

function fenceFiles(): void {
  const refuseCallbackForm = refusing(FILE_IO, neverCallsBack);
  const refusePromiseForm = refusing(FILE_IO, neverSettles);
  // The asynchronous functions are those that have a synchronous twin.
  for (const name of Object.keys(fs).filter((each) => `${each}Sync` in fs)) {
    // Writes to stdout and stderr are allowed, but are made synchronously.
    const writeOutput = ifSimulated(callingRun, (call) => writeAtOnce(name, call));
    fence(fs, name, (call) => {
      const [descriptor] = call.args;
      if (OUTPUT_CALLS.has(name) && isOutput(descriptor)) return writeOutput(call);
      return refuseCallbackForm(call);
    });

    // Of the promise forms, `open` is wrapped below, and `glob` returns an iterator instead of a promise.
    if (name !== "open" && name !== "glob") fence(fs.promises, name, refusePromiseForm);
  }

  // Code outside a run may open a file, and pass the handle to simulated code.
  fence(fs.promises, "open", (call) => (refusePromiseForm(call) as Promise<object>).then(fenceHandles));

  // A stream is refused at its `write`, because it would queue the data and do the I/O later.
  const refuseStreamWrite = refusing(FILE_IO, returnsSelf);
  for (const name of ["write", "end"]) {
    fence<{ fd?: number }>(fs.WriteStream.prototype, name, (call) =>
      isOutput(call.self.fd) ? call.proceed() : refuseStreamWrite(call),
    );
  }
}

function isOutput(descriptor: unknown): boolean {
  return descriptor === 1 || descriptor === 2;
}

/** Serves an asynchronous call by its synchronous form. */
function writeAtOnce(name: string, { args }: WrappedCall): void {
  const [, data] = args;
  const callback = args.at(-1) as (error: unknown, ...results: unknown[]) => void;
  const write = Reflect.get(fs, `${name}Sync`) as (...args: unknown[]) => unknown;
  for (;;) {
    try {
      const written = write(...args.slice(0, -1));
      return process.nextTick(callback, null, written, data);
    } catch (error) {
      // Whether a pipe is full depends on real time, so the program must not learn of it.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") return process.nextTick(callback, error);
    }
  }
}

let hasFencedHandles = false;

/** Node does not export the class of file handles, so its methods are wrapped when the first one appears. */
function fenceHandles(handle: object): object {
  if (hasFencedHandles) return handle;
  hasFencedHandles = true;
  const methods = Object.getPrototypeOf(handle) as object;
  for (const name of ["appendFile", "chmod", "chown", "truncate", "utimes", "write", "writeFile", "writev"]) {
    fence(methods, name, refusing(FILE_IO, neverSettles));
  }
  return handle;
}

function fenceSockets(): void {
  const net = process.getBuiltinModule("node:net");
  const refuse = refusing(NETWORK_IO, returnsSelf);
  const hasCalledConnect = new WeakSet<Socket>();
  // A `Socket` may also be stdout, the pipe of a child process, or a fake in memory, and those are allowed.
  const isNetworkSocket = (socket: Socket & { fd?: number; server?: unknown }): boolean => {
    // Node sends a stream's data through `_write`, so a fake has its own.
    const isFake = socket._write !== net.Socket.prototype._write;
    if (isFake || isOutput(socket.fd)) return false;
    // A connection over a Unix socket has no remote address, so it is recognized by its `connect` or by its server.
    return (
      hasCalledConnect.has(socket) || Boolean(socket.server) || socket.connecting || socket.remoteAddress !== undefined
    );
  };

  const refuseNetworkWrite = ifSimulated<Socket>(callingRun, (call) =>
    isNetworkSocket(call.self) ? refuse(call) : call.proceed(),
  );
  fence<Socket>(net.Socket.prototype, "connect", (call) => {
    hasCalledConnect.add(call.self);
    return refuse(call);
  });
  for (const name of ["write", "end"]) fence(net.Socket.prototype, name, refuseNetworkWrite);
  fence(net.Server.prototype, "listen", refuse);
  for (const name of ["bind", "connect", "send"]) {
    fence(process.getBuiltinModule("node:dgram").Socket.prototype, name, refuse);
  }
}

function fenceDns(): void {
  const dns = process.getBuiltinModule("node:dns");
  const holders = [
    [dns, neverCallsBack],
    [dns.Resolver.prototype, neverCallsBack],
    [dns.promises, neverSettles],
    [dns.promises.Resolver.prototype, neverSettles],
  ] as const;
  for (const [holder, instead] of holders) {
    for (const name of Object.keys(holder)) if (DNS_CALL.test(name)) fence(holder, name, refusing(NETWORK_IO, instead));
  }
}

function fenceProcessesAndHttp(): void {
  // The error message of NETWORK_IO covers processes and threads as well as sockets.
  fence(process.getBuiltinModule("node:child_process").ChildProcess.prototype, "spawn", refusing(NETWORK_IO, throws));
  fence(process.getBuiltinModule("node:worker_threads"), "Worker", refusing(NETWORK_IO, throws));

  // This wrapper refuses nothing, and only sets the Date header.
  const { ServerResponse } = process.getBuiltinModule("node:http");
  fence(ServerResponse.prototype, "writeHead", ifSimulated(callingRun, writeHeadWithVirtualDate));
}

/** `fetch` needs its own wrapper, because its connection pool would send the request later, outside any run. */
function fenceFetch(): void {
  const handler = standInOr(globalThis, "fetch", refusing(NETWORK_IO, neverSettles));
  fence(globalThis, "fetch", (call) =>
    callingRun() !== null && usesNetwork(call.args) ? handler(call) : call.proceed(),
  );
}

/** Whether a call of `fetch` would use the network. A `data:` URL does not, and neither does undici's MockAgent. */
function usesNetwork([input, options]: readonly unknown[]): boolean {
  const ownDispatcher = (options as { dispatcher?: unknown } | undefined)?.dispatcher;
  const dispatcher: unknown = ownDispatcher ?? Reflect.get(globalThis, GLOBAL_DISPATCHER);
  // The input is a `Request`, a `URL` or a string.
  const url = String((input as { url?: unknown } | undefined)?.url ?? input);
  if (!/^\s*https?:/i.test(url)) return false;

  const isMockAgent = Object(dispatcher).constructor.name.startsWith("Mock");
  return !isMockAgent;
}

// ---- stand-ins -------------------------------------------------------------------------------------------------------

/**
 * Wraps the functions that have these stand-ins (simulated implementations), so that every run can serve them. `fetch`
 * is wrapped already.
 */
export function intercept(standIns: StandIns): void {
  if (!(INTERCEPTED in sharedState)) Object.defineProperty(sharedState, INTERCEPTED, { value: new WeakSet() });
  const intercepted = sharedState[INTERCEPTED] as WeakSet<object>;
  for (const [holder, functions] of standIns) {
    if (holder === globalThis || intercepted.has(holder)) continue;
    intercepted.add(holder);
    for (const key of Object.keys(functions)) {
      const handler = standInOr(holder, key, ({ proceed }) => proceed());
      fence(holder, key, handler);
    }
    syncBuiltinESMExports();
  }
}

/** Returns a handler that uses the calling run's stand-in for `holder[key]`, and `otherwise` if there is none. */
function standInOr(holder: object, key: string, otherwise: Handler): Handler {
  return (call) => {
    const standIn = callingRun()?.standIns?.get(holder)?.[key];
    return standIn === undefined ? otherwise(call) : standIn(call as WrappedCall<never>);
  };
}

// ---- installation ----------------------------------------------------------------------------------------------------

// Jest loads a new copy of this module for each test file, but all copies share Node's modules, which must be wrapped
// only once. So the copies keep their common state on the `fs` module object, under these two symbols.
/** The key of the function that tells the wrappers which run is calling. It is set once the fence is installed. */
const CALLING_RUN = Symbol.for("kvraft.callingRun");
/** The key of the set of objects whose functions `intercept` has wrapped. */
const INTERCEPTED = Symbol.for("kvraft.intercepted");
const sharedState = fs as { [CALLING_RUN]?: CallingRun; [INTERCEPTED]?: WeakSet<object> };

/** Returns the run whose code is calling, or null if the caller is not simulated. */
function callingRun(): Scopes | null {
  return (sharedState[CALLING_RUN] as CallingRun)();
}

/** The functions as they were when this module loaded. */
const originals = new Map<object, object>([
  [fs, Object.getOwnPropertyDescriptors(fs)],
  [fs.promises, Object.getOwnPropertyDescriptors(fs.promises)],
  [globalThis, { fetch: { value: globalThis.fetch } }],
]);

/**
 * The work that is left for the next `installFence`, even if the fence is installed by then. It starts with `fetch`,
 * because under Jest each test file has its own.
 */
let postponed: (() => void)[] = [fenceFetch];

/** Wraps Node's functions for I/O, unless that has been done. `ownRun` tells the wrappers which run is calling. */
export function installFence(ownRun: CallingRun): void {
  const isInstalled = CALLING_RUN in sharedState;
  const attempts = isInstalled ? postponed : [...postponed, fenceFiles, fenceSockets, fenceDns, fenceProcessesAndHttp];
  claimFence(ownRun);
  postponed = [];
  for (const attempt of attempts) attempt();
  if (attempts.length > 0) syncBuiltinESMExports();
}

/**
 * Makes the installed wrappers use `ownRun` to find the calling run. Under Jest, runs of two test files can overlap,
 * and each has its own copy of that function. So a run calls this before each batch of its events.
 */
export function claimFence(ownRun: CallingRun): void {
  Object.defineProperty(sharedState, CALLING_RUN, { value: ownRun, configurable: true });
}

/**
 * Wraps `holder[key]` with `handler`. If a test has replaced the function, its replacement does no I/O and must keep
 * getting the calls. The wrapping is then postponed to the next run.
 */
function fence<This>(holder: object, key: string, handler: Handler<This>): void {
  if (!isReplaced(holder, key)) {
    if (!(key in holder)) return;
    // `wrap` declines a function that has the marks of a mocking library.
    const isWrapped = wrap(holder, key, handler);
    if (isWrapped) return;
  }
  postponed.push(() => fence(holder, key, handler));
}

/** Whether the function is among the `originals`, and has been replaced since. */
function isReplaced(holder: object, key: string): boolean {
  const original: unknown = (originals.get(holder) as PropertyDescriptorMap | undefined)?.[key]?.value;
  return original !== undefined && original !== Reflect.get(holder, key);
}
