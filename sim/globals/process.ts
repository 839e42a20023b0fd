// `process.exit` and the listeners of signals belong to the simulated machine whose code calls them, not to the test's process.

import { EventEmitter } from "node:events";
import { syncBuiltinESMExports } from "node:module";
import { constants } from "node:os";

import { getOrMake } from "../../runtime/index.js";
import { isUnwinding, type Scope, type Scopes, type WrappedCall } from "./scope.js";
import { ifSimulated, wrap, type CallingRun } from "./wrap.js";

const ADDING = ["on", "once", "addListener", "prependListener", "prependOnceListener", "removeAllListeners"] as const;
const REMOVING = ["off", "removeListener"] as const;
const READING = ["listeners", "rawListeners", "listenerCount"] as const;
type ListenerMethod = (typeof ADDING | typeof REMOVING | typeof READING)[number];

/** These do not end a Node process that has no listener for them. */
export const HARMLESS_SIGNALS = new Set(["SIGCHLD", "SIGCONT", "SIGPIPE", "SIGURG", "SIGUSR1", "SIGWINCH"]);
/** A shell reports a death by signal as this plus the signal's number. */
const SIGNAL_EXIT_BASE = 128;

let hasWrappedExit = false;
let hasWrappedSignals = false;

const listenersByRun = new WeakMap<Scopes, Map<Scope, EventEmitter>>();

/** Returns the emitter that holds the calling machine's listeners for signals. */
function ownListeners(scopes: Scopes): EventEmitter {
  if (!listenersByRun.has(scopes)) listenersByRun.set(scopes, new Map());
  return getOrMake(listenersByRun.get(scopes) as Map<Scope, EventEmitter>, scopes.current, () => new EventEmitter());
}

const isSignal = (event: unknown): event is NodeJS.Signals =>
  typeof event === "string" && Object.hasOwn(constants.signals, event);

/** Wraps the functions of `process`, unless that has been done. A test's mock of `exit` stays, so a later call tries again. */
export function installVirtualProcess(callingRun: CallingRun): void {
  if (hasWrappedExit) return;
  hasWrappedExit = wrap(process, "exit", ifSimulated(callingRun, exit));
  if (!hasWrappedSignals) wrapSignals(callingRun);
  hasWrappedSignals = true;
  syncBuiltinESMExports();
}

function exit({ args: [passed] }: WrappedCall, scopes: Scopes): never {
  // The real exit code is the test runner's, so only a change of it is the program's.
  const chosen = process.exitCode === scopes.realExitCode ? 0 : process.exitCode;
  process.exitCode = scopes.realExitCode;
  return scopes.exit(Number(passed ?? chosen ?? 0));
}

function wrapSignals(callingRun: CallingRun): void {
  const forSignals = (name: string, answer: (call: WrappedCall, scopes: Scopes) => unknown): void => {
    const simulated = ifSimulated(callingRun, answer);
    wrap(process, name, (call) => (isSignal(call.args[0]) ? simulated(call) : call.proceed()));
  };
  const onOwn = (name: ListenerMethod, { args }: WrappedCall, scopes: Scopes): unknown => {
    const listeners = ownListeners(scopes);
    const result: unknown = Reflect.apply(Reflect.get(listeners, name), listeners, args);
    return result === listeners ? process : result;
  };
  for (const name of [...ADDING, ...READING]) forSignals(name, (call, scopes) => onOwn(name, call, scopes));
  // The listener may have been added before the run.
  for (const name of REMOVING) forSignals(name, (call, scopes) => onOwn(name, call, scopes) && call.proceed());
  forSignals("emit", emitEverywhere);
  wrap(process, "emit", ({ args: [event, error], proceed }) => {
    const isUnhandled = event === "uncaughtException" || event === "unhandledRejection";
    return (isUnhandled && isUnwinding(error)) || proceed();
  });
  wrap(process, "kill", ifSimulated(callingRun, kill));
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

/** A signal to the own process goes to the caller's machine. A listener from before the run counts as that machine's too. */
function kill({ args: [pid, passed = "SIGTERM"], proceed }: WrappedCall, scopes: Scopes): unknown {
  const found = Object.entries(constants.signals).find((signal) => (signal as unknown[]).includes(passed));
  if (pid !== process.pid || found === undefined) return proceed();
  const [name, number] = found;
  const { emit, listenerCount } = EventEmitter.prototype;
  const target = [ownListeners(scopes), process].find((each) => listenerCount.call(each, name) > 0);
  if (target !== undefined) scopes.current.clock.setTimeout(() => emit.call(target, name, name, number), 0);
  else if (!HARMLESS_SIGNALS.has(name)) scopes.exit(SIGNAL_EXIT_BASE + number);
  return true;
}
