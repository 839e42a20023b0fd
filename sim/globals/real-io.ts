// Notices when simulated code starts something that finishes in real time: file or network I/O, a job in the thread pool, or a real
// timer. Virtual time would not wait for it, so the program would seem to hang while the test went on.

import { createHook, type AsyncHook, type HookCallbacks } from "node:async_hooks";

import { fileOf, framesBelow, TEST_RUNNER } from "./callers.js";

const STACK_DEPTH = 20;

interface RealWork {
  /** Matches the names that node:async_hooks gives to its resources. */
  readonly types: RegExp;
  readonly what: string;
  readonly advice: string;
  /** If the synchronous form creates the same resource, this tells them apart by Node's own frames. */
  readonly isAsync?: (stack: string) => boolean;
}

const REAL_WORK: readonly RealWork[] = [
  {
    types: /^(Timeout|Immediate)$/,
    what: "a real timer",
    advice:
      "if a library has saved the timer function, import kvraft/testing before that library; " +
      "instead of vi.waitFor or expect.poll, sleep in a loop; instead of openStore or connect, use a simulated Clerk",
  },
  {
    types: /^(FSREQCALLBACK|FSREQPROMISE|FSEVENTWRAP|STATWATCHER)$/,
    what: "real I/O on a file",
    advice: "read files and import modules before the run, or replace the file with an object in memory",
  },
  {
    types:
      /^(TCPWRAP|TCPSERVERWRAP|PIPECONNECTWRAP|PIPESERVERWRAP|UDPWRAP|GET\w+REQWRAP|QUERYWRAP|PROCESSWRAP|WORKER)$/,
    what: "real I/O with a socket, a process or a thread",
    advice: "replace the other side with an object in memory",
  },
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

/** Returns a hook that, while it is enabled, passes a description of any real work to `report`. */
export function realWorkHook(report: (description: string) => void): AsyncHook {
  function init(_id: number, type: string): void {
    if (type === "PROMISE" || type === "TickObject" || type === "VirtualTimer") return;
    const work = REAL_WORK.find(({ types }) => types.test(type));
    if (work === undefined) return;
    const frames = framesBelow(init, STACK_DEPTH);
    const ofNode = frames.filter((frame) => fileOf(frame) === "").join("\n");
    if (work.isAsync?.(ofNode) === false) return;
    const callers = frames.filter((frame) => fileOf(frame) !== "");
    const ofRunner = callers.filter((frame) => TEST_RUNNER.test(fileOf(frame)));
    const isRunnersOwn = ofRunner.length > 0 && ofRunner[0] === callers[0] && !RUNNER_WAITS.test(ofRunner.join("\n"));
    if (isRunnersOwn) return;
    const caller = callers.find((frame) => !ofRunner.includes(frame));
    const place = caller === undefined ? "" : ` in ${fileOf(caller)}`;
    report(`the program has started ${work.what}${place}, for which virtual time cannot wait; ${work.advice}`);
  }
  // Versions of Node that know `trackPromises` then leave promises at full speed.
  return createHook({ init, trackPromises: false } as HookCallbacks);
}
