// A student's code gets facades of the lab tester's objects, which have only the methods of the contract. So it cannot
// reach the simulation's timers or the state of the network, and its calls count as work.
import { End, type ClientEnd } from "../../../labrpc/internal.js";
import type { Clock, Runtime, TimerHandle } from "../../../runtime/index.js";
import type { Persister } from "../../../storage/index.js";
import { PRICE, spend, spendRpc } from "./work.js";

type Callable = (...args: unknown[]) => unknown;

/** Returns these methods of an object, bound to it. Methods that it lacks are left out. */
function methodsOf<T extends object, Name extends keyof T>(object: T, names: readonly Name[]): Pick<T, Name> {
  const present = names.filter((name) => typeof object[name] === "function");
  return Object.fromEntries(present.map((name) => [name, (object[name] as Callable).bind(object)])) as Pick<T, Name>;
}

/** Hides the simulation's event, which is the real handle of a timer. */
class Timer {
  readonly #handle: TimerHandle;

  constructor(handle: TimerHandle) {
    this.#handle = handle;
  }

  static clear(timer: TimerHandle, clock: Clock): void {
    if (timer instanceof Timer) clock.clearTimeout(timer.#handle);
  }
}
Object.freeze(Timer);

function runtimeOf(runtime: Runtime): Runtime {
  const { clock } = runtime;
  return {
    ...methodsOf(runtime, ["describeWaiting", "note"]),
    random: methodsOf(runtime.random, ["next", "int", "fork"]),
    clock: {
      now: () => clock.now(),
      sleep(ms, signal) {
        spend(PRICE.timer);
        return clock.sleep(ms, signal);
      },
      setTimeout(fn, ms) {
        spend(PRICE.timer);
        return new Timer(clock.setTimeout(fn, ms));
      },
      clearTimeout: (timer) => Timer.clear(timer, clock),
    },
  };
}

function endOf(end: ClientEnd): ClientEnd {
  return {
    ...methodsOf(end, ["about"]),
    call(method, args, hint) {
      spendRpc();
      return end.call(method, args, hint);
    },
  };
}

/** A student may build a later lab on kvraft's own Raft, which also needs `load`, `write` and `stateSize`. */
function persisterOf(persister: Persister): Pick<Persister, keyof Persister> {
  return {
    ...methodsOf(persister, ["readState", "readSnapshot", "raftStateSize", "snapshotSize", "copy"]),
    ...methodsOf(persister, ["load", "write", "stateSize"]),
    save(state, snapshot) {
      persister.save(state, snapshot);
      spend(PRICE.save + Math.floor(persister.raftStateSize() * PRICE.savedByte));
    },
  };
}

const endsOf = (ends: readonly ClientEnd[]): ClientEnd[] => ends.map(endOf);

/** The facades of the options that the tests pass, by the option's name. */
const OPTIONS: Readonly<Record<string, (value: never) => unknown>> = {
  runtime: runtimeOf,
  persister: persisterOf,
  peers: endsOf,
  servers: endsOf,
  configStore: endOf,
  endsOf: (find: (group: unknown) => readonly ClientEnd[]) => (group: unknown) => endsOf(find(group)),
};

/** Other arguments, such as the clerk of a lock, may be the student's own objects, and stay as they are. */
function facadeOf(argument: unknown): unknown {
  if (argument instanceof End) return endOf(argument);
  if (Array.isArray(argument)) return argument.map(facadeOf);
  if (typeof argument !== "object" || argument === null) return argument;
  // This is the state machine that the tests pass to `makeRsm`.
  if ("doOp" in argument) return methodsOf(argument as Record<string, unknown>, ["doOp", "snapshot", "restore"]);
  const isOptions = Object.getPrototypeOf(argument) === Object.prototype && "runtime" in argument;
  if (!isOptions) return argument;
  const entries = Object.entries(argument);
  return Object.fromEntries(entries.map(([name, value]) => [name, OPTIONS[name]?.(value as never) ?? value]));
}

/** Returns the exports of a student's file, with functions that get facades in place of the tester's objects. */
export function behindFacades(exports: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const wrap = (value: unknown): unknown =>
    typeof value === "function" ? (...args: unknown[]): unknown => value(...args.map(facadeOf)) : value;
  return Object.fromEntries(Object.entries(exports).map(([name, value]) => [name, wrap(value)]));
}
