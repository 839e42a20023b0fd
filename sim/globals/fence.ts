// The fence: wrappers around Node's file, network and process functions, which refuse the real I/O of simulated code
// before it happens. Calls from other code pass through. After a refusal the run fails, and the call never completes,
// as on a crashed machine. Throwing would not do, because a loop that retries at once would keep the run from ending.
//
// A run is one simulation. Each wrapper hands its calls to an `Answer` (wrap.ts): a handler that either serves the call
// itself, or calls `proceed` to reach Node's real function. One wrapper refuses nothing: it keeps HTTP responses from
// reading the real clock for their Date header.

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";

import { FILE_IO, NETWORK_IO, refusalOf, unwatched, type RealWork } from "./real-io.js";
import type { StandIns, WrappedCall } from "./scope.js";
import { ifSimulated, wrap, type Answer, type CallingRun } from "./wrap.js";

// Jest loads a new copy of this module for each test file, but all copies share Node's modules, which must be wrapped
// only once. So the copies keep their common state on the `fs` module object, under these two symbols.
/** The key of the function that tells the wrappers which run is calling. It is set once the fence is installed. */
const CALLING_RUN = Symbol.for("kvraft.callingRun");
/** The key of the set of objects whose functions `intercept` has wrapped. */
const INTERCEPTED = Symbol.for("kvraft.intercepted");
const sharedState = fs as { [CALLING_RUN]?: CallingRun; [INTERCEPTED]?: WeakSet<object> };
/** Returns the run whose code is calling, or null if the caller is not simulated. */
const callingRun: CallingRun = () => (sharedState[CALLING_RUN] as CallingRun)();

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

/** The functions as they were when this module loaded. If one differs later, it is a test's fake and does no I/O. */
const originals = new Map<object, object>([
  [fs, Object.getOwnPropertyDescriptors(fs)],
  [fs.promises, Object.getOwnPropertyDescriptors(fs.promises)],
  [globalThis, { fetch: { value: globalThis.fetch } }],
]);

/**
 * The wrapping that the next `installFence` must do, even if the fence is installed. A function gets on this list if a
 * test's fake was in its place. `fetch` is on it from the start, because under Jest each test file has its own `fetch`.
 */
let postponed: (() => void)[] = [fenceFetch];

/**
 * Wraps `holder[key]` with `answer`. If a test has replaced the function, the wrapping is postponed to the next run.
 */
function fence<This>(holder: object, key: string, answer: Answer<This>): void {
  const original: unknown = (originals.get(holder) as PropertyDescriptorMap | undefined)?.[key]?.value;
  const isFake = original !== undefined && original !== Reflect.get(holder, key);
  // `wrap` installs the wrapper. It returns false, and changes nothing, if it finds a mock.
  if (isFake || (key in holder && !wrap(holder, key, answer))) postponed.push(() => fence(holder, key, answer));
}

/** Wraps Node's functions for I/O, unless that has been done. */
export function installFence(ownRun: CallingRun): void {
  const isInstalled = CALLING_RUN in sharedState;
  const attempts = isInstalled ? postponed : [...postponed, fenceFiles, fenceSockets, fenceDns, fenceProcessesAndHttp];
  claimFence(ownRun);
  postponed = [];
  for (const attempt of attempts) attempt();
  if (attempts.length > 0) syncBuiltinESMExports();
}

/**
 * Makes the installed wrappers use `ownRun` to find the calling run. A run calls this before each batch of its events,
 * because a run that has outlived an earlier test file may still be going, and claim the fence in between.
 */
export function claimFence(ownRun: CallingRun): void {
  Object.defineProperty(sharedState, CALLING_RUN, { value: ownRun, configurable: true });
}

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
      const answer = standInOr(holder, key, ({ proceed }) => proceed());
      fence(holder, key, answer);
    }
    syncBuiltinESMExports();
  }
}

/** Returns a handler that uses the calling run's stand-in for `holder[key]`, and `otherwise` if there is none. */
function standInOr(holder: object, key: string, otherwise: Answer): Answer {
  return (call) => (callingRun()?.standIns?.get(holder)?.[key] ?? otherwise)(call as WrappedCall<never>);
}

/**
 * Returns a handler that fails the calling run, and does `instead` in place of the work. `refusalOf` allows a few
 * calls, such as the test runner's own. These run `unwatched`, so that the I/O inside them is not checked again.
 */
function refusing(work: RealWork, instead: Refused): Answer {
  return ifSimulated(callingRun, ({ self, callee, proceed }, scopes) => {
    const error = refusalOf(scopes, work, callee);
    return error === undefined ? unwatched(proceed) : instead(self, error);
  });
}

function fenceFiles(): void {
  const refuse = refusing(FILE_IO, neverCallsBack);
  // The asynchronous functions are those that have a synchronous twin.
  for (const name of Object.keys(fs).filter((each) => `${each}Sync` in fs)) {
    // Writes to stdout and stderr are allowed, but are made synchronously.
    const output = ifSimulated(callingRun, (call) => writeAtOnce(name, call));
    fence(fs, name, (call) => (OUTPUT_CALLS.has(name) && isOutput(call.args[0]) ? output(call) : refuse(call)));

    // Of the promise forms, `open` is wrapped below, and `glob` returns an iterator instead of a promise.
    if (name !== "open" && name !== "glob") fence(fs.promises, name, refusing(FILE_IO, neverSettles));
  }

  const open = refusing(FILE_IO, neverSettles);
  fence(fs.promises, "open", (call) => (open(call) as Promise<object>).then(fenceHandles));

  // A stream is refused at its `write`, because it would queue the data and do the I/O later.
  const queue = refusing(FILE_IO, returnsSelf);
  for (const name of ["write", "end"]) {
    fence<{ fd?: number }>(fs.WriteStream.prototype, name, (call) =>
      isOutput(call.self.fd) ? call.proceed() : queue(call),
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
      return process.nextTick(callback, null, write(...args.slice(0, -1)), data);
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
  // A `Socket` may also be the pipe of a child process, or a fake in memory, and those are allowed. A connection over a
  // Unix socket has no remote address, so it is recognized by its call of `connect` or by its server.
  const isNetworkSocket = (socket: Socket & { fd?: number; server?: unknown }): boolean => {
    if (isOutput(socket.fd) || socket._write !== net.Socket.prototype._write) return false;
    return (
      hasCalledConnect.has(socket) || Boolean(socket.server) || socket.connecting || socket.remoteAddress !== undefined
    );
  };

  const write = ifSimulated<Socket>(callingRun, (call) => (isNetworkSocket(call.self) ? refuse(call) : call.proceed()));
  fence<Socket>(net.Socket.prototype, "connect", (call) => {
    hasCalledConnect.add(call.self);
    return refuse(call);
  });
  for (const name of ["write", "end"]) fence(net.Socket.prototype, name, write);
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
  fence(process.getBuiltinModule("node:http").ServerResponse.prototype, "writeHead", withVirtualDate);
}

/** `fetch` needs its own wrapper, because its connection pool would send the request later, outside any run. */
function fenceFetch(): void {
  const answer = standInOr(globalThis, "fetch", refusing(NETWORK_IO, neverSettles));
  fence(globalThis, "fetch", (call) =>
    callingRun() !== null && usesNetwork(call.args) ? answer(call) : call.proceed(),
  );
}

/** Whether a call of `fetch` would use the network. A `data:` URL does not, and neither does undici's MockAgent. */
function usesNetwork([input, options]: readonly unknown[]): boolean {
  const dispatcher: unknown = Reflect.get(Object(options), "dispatcher") ?? Reflect.get(globalThis, GLOBAL_DISPATCHER);
  const url = String(Reflect.get(Object(input), "url") ?? input);
  return /^\s*https?:/i.test(url) && !Object(dispatcher).constructor.name.startsWith("Mock");
}

// ---- the Date header of HTTP responses -------------------------------------------------------------------------------

/**
 * Wraps `writeHead` to set a response's Date header from virtual time. Node would read the real clock and cache the
 * header with a real timer, which would fail a run that serves HTTP in memory.
 */
const withVirtualDate = ifSimulated<ServerResponse>(callingRun, ({ self, args, proceed }, scopes) => {
  if (!self.sendDate || self.headersSent || self.hasHeader("date")) return proceed();

  const date = new Date(scopes.current.timeOfDay()).toUTCString();
  // `writeHead` also accepts headers as an array: either of pairs, or of alternating names and values.
  const listAt = args.findIndex(Array.isArray);
  if (listAt < 0 || self.getHeaderNames().length > 0) {
    self.setHeader("Date", date);
  } else {
    // After any `setHeader`, Node 20 keeps only the last value of a name that the list repeats, such as Set-Cookie.
    // So the date is added to the list instead.
    const given = args[listAt] as unknown[];
    const list = Array.isArray(given[0]) ? given.flat() : given;
    const hasDate = list.some((each, i) => i % 2 === 0 && /^date$/i.test(String(each)));
    if (!hasDate) args[listAt] = [...list, "Date", date];
  }
  return proceed();
});
