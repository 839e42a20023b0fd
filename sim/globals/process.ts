// Wraps `process.exit`, `process.kill` and the listeners of signals. In a simulation with virtual globals, they act on
// the simulated machine whose code calls them, not on the test's process.
//
// Each wrapper hands its calls to a `Handler` (wrap.ts), which either serves the call itself, or calls
// `proceed` to reach the function that was wrapped. Wrappers can stack up: if a library wraps one of these wrappers,
// the next run wraps the library's function in turn.

import { EventEmitter } from "node:events";
import { syncBuiltinESMExports } from "node:module";

import { getOrMake } from "../../runtime/index.js";
import { isUnwinding, type Scope, type Scopes, type WrappedCall } from "./scope.js";
import { SIGNALS } from "./signals.js";
import { ifSimulated, wrap, type Handler, type CallingRun } from "./wrap.js";

// The listener methods of `process`. For a signal, they act on an emitter of the calling machine's own.
/** These change only the machine's own listeners. */
const OWN_ONLY = ["on", "once", "addListener", "prependListener", "prependOnceListener", "removeAllListeners"] as const;
/** These remove a listener from the real process too, because it may have been added there before the run. */
const OWN_AND_REAL = ["off", "removeListener"] as const;
const READING = ["listeners", "rawListeners", "listenerCount"] as const;
type ListenerMethod = (typeof OWN_ONLY | typeof OWN_AND_REAL | typeof READING)[number];

/** Serves a call that simulated code has made. `scopes` is its run. */
type SimulatedHandler = (call: WrappedCall, scopes: Scopes) => unknown;

/** These do not end a Node process that has no listener for them. */
export const HARMLESS_SIGNALS = new Set(["SIGCHLD", "SIGCONT", "SIGPIPE", "SIGURG", "SIGUSR1", "SIGWINCH"]);
/** A shell reports a death by signal as this plus the signal's number. */
const SIGNAL_EXIT_BASE = 128;
/** Matches the source of Node's `exit` and `kill`, and of the `exit` that vitest and Jest put in its place. */
const STANDARD_SOURCE = /process\.reallyExit|process\._kill|process\.exit unexpectedly called with|ErrorWithStack/;

/** The wrappers that this copy of the module has installed. */
const wrappers = new WeakSet<object>();
/**
 * Names the call that a wrapper is passing on right now, such as "emit SIGTERM" or "exit", or is "" if there is none. A
 * wrapper further down the stack sees from this that the call has been handled already.
 */
let callInProgress = "";

const listenersByRun = new WeakMap<Scopes, Map<Scope, EventEmitter>>();

/** Returns the emitter that holds the calling machine's listeners for signals. */
function ownListeners(scopes: Scopes): EventEmitter {
  if (!listenersByRun.has(scopes)) listenersByRun.set(scopes, new Map());
  return getOrMake(listenersByRun.get(scopes) as Map<Scope, EventEmitter>, scopes.current, () => new EventEmitter());
}

const isSignal = (event: unknown): event is NodeJS.Signals =>
  typeof event === "string" && Object.hasOwn(SIGNALS, event);

/**
 * Wraps each function of `process` that is not wrapped now. Others replace them too: vitest puts the real `exit` back
 * after each test file, and signal-exit the real `emit`. A function that a mocking library has replaced is left alone.
 */
export function installVirtualProcess(callingRun: CallingRun): void {
  let hasChanged = false;
  for (const [name, handler] of handlersFor(callingRun)) {
    if (wrappers.has(Reflect.get(process, name))) continue;
    const isWrapped = wrap(process, name, handler);
    if (!isWrapped) continue;
    wrappers.add(Reflect.get(process, name));
    hasChanged = true;
  }
  if (hasChanged) syncBuiltinESMExports();
}

/** Yields the name of each function of `process` to wrap, with its handler. */
function* handlersFor(callingRun: CallingRun): Generator<[name: string, handler: Handler]> {
  // If a test has stubbed `exit` or `kill`, the stub must get its calls, but it may pass them on to Node's function. So
  // the call is caught further in.
  if (isStub("exit")) {
    // Node's `exit` first emits the event "exit". Marking the call as in progress lets `emitHandler` catch it there.
    yield ["exit", ifSimulated(callingRun, (call) => proceedMarkedAs("exit", call))];
  } else {
    yield ["exit", ifSimulated(callingRun, exit)];
  }
  if (isStub("kill")) {
    // Node's `kill` calls `process._kill`.
    yield ["_kill", ifSimulated(callingRun, rawKill)];
  } else {
    yield ["kill", ifSimulated(callingRun, kill)];
  }

  for (const name of [...OWN_ONLY, ...READING]) {
    yield [name, onlyForSignals(callingRun, name, (call, scopes) => callOnOwnListeners(name, call, scopes))];
  }
  for (const name of OWN_AND_REAL) {
    const removeFromBoth: SimulatedHandler = (call, scopes) => {
      callOnOwnListeners(name, call, scopes);
      return call.proceed();
    };
    yield [name, onlyForSignals(callingRun, name, removeFromBoth)];
  }
  yield ["emit", emitHandler(callingRun)];
}

function emitHandler(callingRun: CallingRun): Handler {
  const emitSignal = onlyForSignals(callingRun, "emit", emitEverywhere);
  const exitMachineInstead = ifSimulated(callingRun, cancelRealExit);
  return (call) => {
    // Returning true tells Node that a listener has handled the error.
    if (reportsUnwinding(call)) return true;
    if (beginsRealExit(call)) return exitMachineInstead(call);
    return emitSignal(call);
  };
}

/**
 * Limits `handler`, which serves the method `name`, to the calls that simulated code makes for a signal. All other
 * calls proceed.
 */
function onlyForSignals(callingRun: CallingRun, name: string, handler: SimulatedHandler): Handler {
  const handleIfSimulated = ifSimulated(callingRun, handler);
  return (call) => {
    const [signal] = call.args;
    if (!isSignal(signal)) return call.proceed();

    // If wrappers have stacked up, only the outermost handles the call. It marks the call for the inner ones.
    const mark = `${name} ${signal}`;
    if (callInProgress === mark) return call.proceed();
    return handleIfSimulated({ ...call, proceed: () => proceedMarkedAs(mark, call) });
  };
}

/**
 * Whether a test has replaced the function. A hand-written stub has no mark, so any function counts as a stub unless it
 * is recognized as a standard one.
 */
function isStub(name: "exit" | "kill"): boolean {
  const present: unknown = Reflect.get(process, name);
  if (typeof present !== "function" || wrappers.has(present)) return false;

  const source = Function.prototype.toString.call(present);
  const hidesSource = source.includes("[native code]");
  if (hidesSource) {
    // Only the name is left to judge by. An unbound function is a wrapper from another copy of this module.
    const isBound = present.name.startsWith("bound ");
    const hasStandardName = present.name.endsWith(name);
    return isBound && !hasStandardName;
  }
  return !STANDARD_SOURCE.test(source);
}

/**
 * Whether this `emit` comes from Node's real `exit`, which a test's stub has called. Node sets `process._exiting` and
 * emits "exit" just before it ends the process.
 */
function beginsRealExit({ args: [event] }: WrappedCall): boolean {
  return callInProgress === "exit" && event === "exit" && Reflect.get(process, "_exiting") === true;
}

/** Resets Node's flag and exits the simulated machine instead. That throws, so Node's `exit` never continues. */
function cancelRealExit(call: WrappedCall, scopes: Scopes): never {
  Reflect.set(process, "_exiting", false);
  return exit({ ...call, args: call.args.slice(1) }, scopes);
}

/** Node's `_kill` returns an error number, or 0. */
function rawKill(call: WrappedCall, scopes: Scopes): unknown {
  const result = kill(call, scopes);
  return result === true ? 0 : result;
}

/** Passes a call on to the wrapped function, and marks it as in progress meanwhile. */
function proceedMarkedAs(mark: string, { proceed }: WrappedCall): unknown {
  const outer = callInProgress;
  callInProgress = mark;
  try {
    return proceed();
  } finally {
    callInProgress = outer;
  }
}

function exit({ args: [passed] }: WrappedCall, scopes: Scopes): never {
  // The program shares `process.exitCode` with the test runner. If it has changed since the run began, the program has
  // set it. Take that value, and restore the runner's.
  const programExitCode = process.exitCode === scopes.realExitCode ? 0 : process.exitCode;
  process.exitCode = scopes.realExitCode;
  return scopes.exit(Number(passed ?? programExitCode ?? 0));
}

/** Calls a listener method on the calling machine's emitter. A chainable method returns `process`, as in Node. */
function callOnOwnListeners(name: ListenerMethod, { args }: WrappedCall, scopes: Scopes): unknown {
  const listeners = ownListeners(scopes);
  const result: unknown = Reflect.apply(Reflect.get(listeners, name), listeners, args);
  return result === listeners ? process : result;
}

/** Whether the event reports an error that the simulator threw only to stop code, as after `process.exit`. */
function reportsUnwinding({ args: [event, error] }: WrappedCall): boolean {
  return (event === "uncaughtException" || event === "unhandledRejection") && isUnwinding(error);
}

/** A test emits a signal to shut its programs down, so each running one gets it, as code of its own machine. */
function emitEverywhere({ args: [signal, ...rest], proceed }: WrappedCall, scopes: Scopes): boolean {
  let wasHeard = false;
  for (const [scope, listeners] of [...(listenersByRun.get(scopes) ?? [])]) {
    if (!scope.isAlive()) continue;
    wasHeard ||= listeners.listenerCount(signal as string) > 0;
    scopes.enter(scope, () => void listeners.emit(signal as string, ...rest));
  }
  return proceed() === true || wasHeard;
}

/**
 * Serves `process.kill`. A signal to `process.pid` goes to the calling machine's listeners, or else to listeners that
 * the real process has from before the run. If there are none, the machine exits, unless the signal is harmless.
 */
function kill({ args: [pid, passed = "SIGTERM"], proceed }: WrappedCall, scopes: Scopes): unknown {
  // The caller may pass the signal's name or its number, and each entry is a pair of both.
  const found = Object.entries(SIGNALS).find((signal) => (signal as unknown[]).includes(passed));
  if (pid !== process.pid || found === undefined) return proceed();

  const [name, number] = found;
  const { emit, listenerCount } = EventEmitter.prototype;
  const target = [ownListeners(scopes), process].find((each) => listenerCount.call(each, name) > 0);
  if (target !== undefined) {
    // The event is named after the signal. As in Node, its listeners get the signal's name and number as arguments.
    scopes.current.clock.setTimeout(() => emit.call(target, name, name, number), 0);
  } else if (!HARMLESS_SIGNALS.has(name)) {
    scopes.exit(SIGNAL_EXIT_BASE + number);
  }
  return true;
}
