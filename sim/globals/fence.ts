// Refuses the real I/O of simulated code before it happens. The run fails, and the call never completes, as on a crashed machine.
// Throwing would not do, because a loop that retries at once would keep the run from ending.

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";

import { FILE_IO, NETWORK_IO, refusalOf, unwatched, type RealWork } from "./real-io.js";
import { ifSimulated, wrap, type Answer, type CallingRun, type WrappedCall } from "./wrap.js";

/** Jest loads this module for each test file, but shares Node's modules. So they are wrapped once, and ask the latest copy. */
const LATEST = Symbol.for("kvraft.callingRun");
const shared = fs as { [LATEST]?: CallingRun };
const callingRun: CallingRun = () => (shared[LATEST] as CallingRun)();

/** The calls that a logger makes with descriptor 1 or 2. */
const OUTPUT_CALLS = new Set(["write", "writev", "writeFile", "appendFile", "fsync"]);
const DNS_CALL = /^(lookup|resolve|reverse)/;

/** What a refused call does in place of its work. */
type Refused = (self: unknown, error: Error) => unknown;
const neverCallsBack: Refused = () => undefined;
const neverSettles: Refused = () => new Promise(() => {});
const returnsSelf: Refused = (self) => self;
const throws: Refused = (_self, error) => {
  throw error;
};

/** Wraps Node's functions for I/O, unless that has been done. */
export function installFence(ownRun: CallingRun): void {
  const isInstalled = LATEST in shared;
  Object.defineProperty(shared, LATEST, { value: ownRun, configurable: true });
  if (isInstalled) return;
  fenceFiles();
  fenceSockets();
  fenceNames();
  wrap(process.getBuiltinModule("node:child_process").ChildProcess.prototype, "spawn", refusing(NETWORK_IO, throws));
  wrap(process.getBuiltinModule("node:worker_threads"), "Worker", refusing(NETWORK_IO, throws));
  wrap(process.getBuiltinModule("node:http").ServerResponse.prototype, "writeHead", withVirtualDate);
  syncBuiltinESMExports();
}

function refusing(work: RealWork, instead: Refused): Answer {
  return ifSimulated(callingRun, ({ self, callee, proceed }, scopes) => {
    const error = refusalOf(scopes, work, callee);
    return error === undefined ? unwatched(proceed) : instead(self, error);
  });
}

function fenceFiles(): void {
  const refuse = refusing(FILE_IO, neverCallsBack);
  for (const name of Object.keys(fs).filter((each) => `${each}Sync` in fs)) {
    const output = ifSimulated(callingRun, (call) => writeAtOnce(name, call));
    wrap(fs, name, (call) => (OUTPUT_CALLS.has(name) && isOutput(call.args[0]) ? output(call) : refuse(call)));
    if (name !== "open" && name !== "glob") wrap(fs.promises, name, refusing(FILE_IO, neverSettles));
  }
  const open = refusing(FILE_IO, neverSettles);
  wrap(fs.promises, "open", (call) => (open(call) as Promise<object>).then(fenceHandles));
}

function isOutput(descriptor: unknown): boolean {
  return descriptor === 1 || descriptor === 2;
}

/** Serves an asynchronous call by its synchronous form. */
function writeAtOnce(name: string, { args }: WrappedCall): void {
  const callback = args.at(-1) as (error: unknown, ...results: unknown[]) => void;
  const write = Reflect.get(fs, `${name}Sync`) as (...args: unknown[]) => unknown;
  for (;;) {
    try {
      return process.nextTick(callback, null, write(...args.slice(0, -1)), args[1]);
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
  for (const name of ["appendFile", "chmod", "chown", "truncate", "utimes", "write", "writeFile", "writev"])
    wrap(methods, name, refusing(FILE_IO, neverSettles));
  return handle;
}

function fenceSockets(): void {
  const net = process.getBuiltinModule("node:net");
  const refuse = refusing(NETWORK_IO, returnsSelf);
  // A socket may also be the pipe of a child process, or a fake in memory. Those that have dialled include Unix sockets.
  const dialled = new WeakSet<Socket>();
  const isOfNetwork = (socket: Socket & { fd?: number }): boolean =>
    !isOutput(socket.fd) && (dialled.has(socket) || socket.connecting || socket.remoteAddress !== undefined);
  const write = ifSimulated<Socket>(callingRun, (call) => (isOfNetwork(call.self) ? refuse(call) : call.proceed()));
  wrap<Socket>(net.Socket.prototype, "connect", (call) => {
    dialled.add(call.self);
    return refuse(call);
  });
  for (const name of ["write", "end"]) wrap(net.Socket.prototype, name, write);
  wrap(net.Server.prototype, "listen", refuse);
  for (const name of ["bind", "connect", "send"])
    wrap(process.getBuiltinModule("node:dgram").Socket.prototype, name, refuse);
}

function fenceNames(): void {
  const dns = process.getBuiltinModule("node:dns");
  const holders = [
    [dns, neverCallsBack],
    [dns.Resolver.prototype, neverCallsBack],
    [dns.promises, neverSettles],
    [dns.promises.Resolver.prototype, neverSettles],
  ] as const;
  for (const [holder, instead] of holders) {
    for (const name of Object.keys(holder)) if (DNS_CALL.test(name)) wrap(holder, name, refusing(NETWORK_IO, instead));
  }
}

/** Node would take the header from the real clock, and cache it with a real timer. That would fail HTTP in memory. */
const withVirtualDate = ifSimulated<ServerResponse>(callingRun, ({ self, proceed }, scopes) => {
  if (self.sendDate && !self.headersSent && !self.hasHeader("date"))
    self.setHeader("Date", new Date(scopes.current.timeOfDay()).toUTCString());
  return proceed();
});
