// Wraps `process.exit`, `process.kill` and the listeners of signals. In a simulation with virtual globals, they act on
// the simulated machine whose code calls them, not on the test's process.

import { EventEmitter } from "node:events";
import { syncBuiltinESMExports } from "node:module";

import { getOrMake } from "../../runtime/index.js";
import { isUnwinding, type Scope, type Scopes, type WrappedCall } from "./scope.js";
import { SIGNALS } from "./signals.js";
import { ifSimulated, wrap, type Answer, type CallingRun } from "./wrap.js";

const ADDING = ["on", "once", "addListener", "prependListener", "prependOnceListener", "removeAllListeners"] as const;
const REMOVING = ["off", "removeListener"] as const;
const READING = ["listeners", "rawListeners", "listenerCount"] as const;
type ListenerMethod = (typeof ADDING | typeof REMOVING | typeof READING)[number];

/** These do not end a Node process that has no listener for them. */
export const HARMLESS_SIGNALS = new Set(["SIGCHLD", "SIGCONT", "SIGPIPE", "SIGURG", "SIGUSR1", "SIGWINCH"]);
/** A shell reports a death by signal as this plus the signal's number. */
const SIGNAL_EXIT_BASE = 128;
/** Matches the source of Node's `exit` and `kill`, and of the `exit` that vitest and Jest put in its place. */
const STANDARD_SOURCE = /process\.reallyExit|process\._kill|process\.exit unexpectedly called with|ErrorWithStack/;

const wrappers = new WeakSet<object>();
/**
 * The call that is on its way to Node's function, such as "emit SIGTERM". An older wrapper that the call passes through
 * must not handle it again.
 */
let forwarded = "";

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
 * after each test file, and signal-exit the real `emit`. A test's mock stays.
 */
export function installVirtualProcess(callingRun: CallingRun): void {
  let hasChanged = false;
  for (const [name, answer] of answersFor(callingRun)) {
    if (wrappers.has(Reflect.get(process, name)) || !wrap(process, name, answer)) continue;
    wrappers.add(Reflect.get(process, name));
    hasChanged = true;
  }
  if (hasChanged) syncBuiltinESMExports();
}

function* answersFor(callingRun: CallingRun): Generator<[name: string, answer: Answer]> {
  const forSignals = (name: string, answer: (call: WrappedCall, scopes: Scopes) => unknown): Answer => {
    const simulated = ifSimulated(callingRun, answer);
    return (call) => {
      const [signal] = call.args;
      if (!isSignal(signal) || forwarded === `${name} ${signal}`) return call.proceed();
      return simulated({ ...call, proceed: () => forward(`${name} ${signal}`, call) });
    };
  };
  // A test's stub gets its calls. If it passes one on to Node's function, that is stopped at the event "exit", or at
  // `_kill`.
  yield ["exit", ifSimulated(callingRun, isStub("exit") ? (call) => forward("exit", call) : exit)];
  if (isStub("kill")) {
    yield ["_kill", ifSimulated(callingRun, rawKill)];
  } else {
    yield ["kill", ifSimulated(callingRun, kill)];
  }
  for (const name of [...ADDING, ...READING]) {
    yield [name, forSignals(name, (call, scopes) => onOwn(name, call, scopes))];
  }
  for (const name of REMOVING) {
    // The listener may have been added before the run.
    yield [name, forSignals(name, (call, scopes) => onOwn(name, call, scopes) && call.proceed())];
  }
  const emit = forSignals("emit", emitEverywhere);
  const emitExit = ifSimulated(callingRun, cancelRealExit);
  yield ["emit", (call) => reportsUnwinding(call) || (beginsRealExit(call) ? emitExit(call) : emit(call))];
}

/**
 * Whether a test has replaced the function. A hand-written stub has no mark, so any function counts as a stub unless it
 * is recognized as a standard one.
 */
function isStub(name: "exit" | "kill"): boolean {
  const present: unknown = Reflect.get(process, name);
  if (typeof present !== "function" || wrappers.has(present)) return false;
  const source = Function.prototype.toString.call(present);
  if (!source.includes("[native code]")) return !STANDARD_SOURCE.test(source);
  // Bound functions show no source, and neither do the wrappers of another copy of this module.
  return present.name.startsWith("bound ") && !present.name.endsWith(name);
}

function beginsRealExit({ args: [event] }: WrappedCall): boolean {
  return forwarded === "exit" && event === "exit" && Reflect.get(process, "_exiting") === true;
}

function cancelRealExit(call: WrappedCall, scopes: Scopes): never {
  Reflect.set(process, "_exiting", false);
  return exit({ ...call, args: call.args.slice(1) }, scopes);
}

/** Node's `_kill` returns an error number, or 0. */
function rawKill(call: WrappedCall, scopes: Scopes): unknown {
  const result = kill(call, scopes);
  return result === true ? 0 : result;
}

function forward(what: string, { proceed }: WrappedCall): unknown {
  const outer = forwarded;
  forwarded = what;
  try {
    return proceed();
  } finally {
    forwarded = outer;
  }
}

function exit({ args: [passed] }: WrappedCall, scopes: Scopes): never {
  // The real exit code is the test runner's, so only a change of it is the program's.
  const chosen = process.exitCode === scopes.realExitCode ? 0 : process.exitCode;
  process.exitCode = scopes.realExitCode;
  return scopes.exit(Number(passed ?? chosen ?? 0));
}

function onOwn(name: ListenerMethod, { args }: WrappedCall, scopes: Scopes): unknown {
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
 * A signal to the own process goes to the caller's machine. A listener from before the run counts as that machine's
 * too.
 */
function kill({ args: [pid, passed = "SIGTERM"], proceed }: WrappedCall, scopes: Scopes): unknown {
  const found = Object.entries(SIGNALS).find((signal) => (signal as unknown[]).includes(passed));
  if (pid !== process.pid || found === undefined) return proceed();
  const [name, number] = found;
  const { emit, listenerCount } = EventEmitter.prototype;
  const target = [ownListeners(scopes), process].find((each) => listenerCount.call(each, name) > 0);
  if (target !== undefined) {
    scopes.current.clock.setTimeout(() => emit.call(target, name, name, number), 0);
  } else if (!HARMLESS_SIGNALS.has(name)) {
    scopes.exit(SIGNAL_EXIT_BASE + number);
  }
  return true;
}
