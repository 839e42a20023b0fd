// Notices when simulated code starts something that finishes in real time: file or network I/O, a job in the thread
// pool, or a real timer. Virtual time would not wait for it, so the program would seem to hang while the test went on.
// fence.ts refuses the I/O beforehand, by wrapping Node's functions. The async hook in this file notices the rest,
// including calls of functions that a library saved before they were wrapped.

import { createHook, type AsyncHook, type HookCallbacks } from "node:async_hooks";

import { KvraftError } from "../../runtime/index.js";
import { fileOf, framesBelow, TEST_RUNNER, type AnyFunction } from "./callers.js";
import { asUnwinding, outsideScopes, type Scopes } from "./scope.js";

const STACK_DEPTH = 20;

export interface RealWork {
  /** Matches the names that node:async_hooks gives to its resources. */
  readonly types: RegExp;
  readonly what: string;
  readonly advice: string;
  /** If the synchronous form creates the same resource, this tells them apart by Node's own frames. */
  readonly isAsync?: (stack: string) => boolean;
}

export const FILE_IO: RealWork = {
  types: /^(FSREQCALLBACK|FSREQPROMISE|FSEVENTWRAP|STATWATCHER)$/,
  what: "real I/O on a file",
  advice: "read files and import modules before the run, or replace the file with an object in memory",
};

export const NETWORK_IO: RealWork = {
  types: /^(TCP(SERVER)?WRAP|PIPE(CONNECT|SERVER)WRAP|UDPWRAP|GET\w+REQWRAP|QUERYWRAP|HTTP2STREAM|PROCESSWRAP|WORKER)$/,
  what: "real I/O with a socket, a process or a thread",
  advice: "replace the other side with an object in memory, or use sockets only after the first cluster.run",
};

/** A node or a client of kvraft itself, on the real runtime. */
export const REAL_STORE: Pick<RealWork, "what" | "advice"> = {
  what: "real I/O with a real store",
  advice: "instead of openStore or connect, use a simulated Clerk",
};

const REAL_WORK: readonly RealWork[] = [
  {
    types: /^(Timeout|Immediate)$/,
    what: "a real timer",
    advice:
      "if a library has saved the timer function, import kvraft/testing before that library; " +
      "instead of vi.waitFor or expect.poll, sleep in a loop",
  },
  FILE_IO,
  NETWORK_IO,
  {
    types: /^(ZLIB|PBKDF2REQUEST|SCRYPTREQUEST|KEYPAIRGENREQUEST)$/,
    what: "real I/O in Node's thread pool",
    advice: "use the function's synchronous form",
    isAsync: (stack) => !/Sync|\bsync/.test(stack),
  },
  {
    types: /^(HASH|SIGN|CIPHER|DERIVEBITS|KEYGEN)REQUEST$/,
    what: "real I/O in Node's thread pool",
    advice: "use the synchronous functions of node:crypto",
    isAsync: (stack) => /webcrypto|\b(hkdf|generateKey) /.test(stack),
  },
];

/** The functions of vitest that make a test wait in real time. Its other timers only report output and results. */
const RUNNER_WAITS = /waitFor|waitUntil|delay/;

let isWatching = true;

/** Returns the error for real work with this stack, or undefined if the work is the test runner's own. */
function errorOf(work: typeof REAL_STORE, frames: readonly NodeJS.CallSite[]): Error | undefined {
  const callers = frames.filter((frame) => fileOf(frame) !== "");
  const ofRunner = callers.filter((frame) => TEST_RUNNER.test(fileOf(frame)));
  if (ofRunner.length > 0 && ofRunner[0] === callers[0] && !RUNNER_WAITS.test(ofRunner.join("\n"))) return undefined;
  const caller = work === REAL_STORE ? undefined : callers.find((frame) => !ofRunner.includes(frame));
  const place = caller === undefined ? "" : ` in ${fileOf(caller)}`;
  const message = `the program has started ${work.what}${place}, for which virtual time cannot wait; ${work.advice}`;
  return new KvraftError("NOT_DETERMINISTIC", message);
}

/** Fails the run for the work that the caller of `callee` asks for. Returns the error if the work must not happen. */
export function refusalOf(scopes: Scopes, work: typeof REAL_STORE, callee: AnyFunction): Error | undefined {
  if (!isWatching) return undefined;
  const frames = framesBelow(callee, STACK_DEPTH);
  const error = errorOf(work, frames);
  if (error === undefined) return undefined;
  scopes.fail(error);
  // The I/O of Node's module loader is let through, although the run has failed. If it hung, that module could never be
  // imported again.
  return frames[0]?.getFileName()?.startsWith("node:internal/modules/") === true ? undefined : asUnwinding(error);
}

/** Runs a call that `refusalOf` has let through, so that none of its steps is judged again. */
export function unwatched<T>(call: () => T): T {
  const wasWatching = isWatching;
  isWatching = false;
  try {
    return outsideScopes(call);
  } finally {
    isWatching = wasWatching;
  }
}

/** Returns a hook that, while it is enabled, fails the run for any real work. */
export function realWorkHook(scopes: Scopes): AsyncHook {
  function init(_id: number, type: string): void {
    if (type === "PROMISE" || type === "TickObject" || type === "VirtualTimer" || !isWatching) return;
    if (type === "Test") scopes.hasTestHooks = true;
    const work = REAL_WORK.find(({ types }) => types.test(type));
    if (work === undefined) return;
    const frames = framesBelow(init, STACK_DEPTH);
    if (work.isAsync?.(frames.filter((frame) => fileOf(frame) === "").join("\n")) === false) return;
    const error = errorOf(work, frames);
    if (error !== undefined) scopes.fail(error);
  }
  // Versions of Node that know `trackPromises` then leave promises at full speed.
  return createHook({ init, trackPromises: false } as HookCallbacks);
}
