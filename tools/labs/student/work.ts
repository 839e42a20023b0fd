// The lab tester stops a student's endless loop by counting work, so that neither the speed of the machine nor a pause
// changes a verdict.
//
// The compiler inserts a call of `spend` into each loop and each function. Calls to the tester, such as RPCs, have a
// price too. A run has one budget for each event of the simulation and one for the whole test. Promises that feed
// promises all settle within one event, so they count like a loop. Once a budget is spent, each further `spend` throws,
// which no `catch` can outlast.
import { errorWithCode } from "../../../runtime/index.js";

/** The student's code has exceeded a limit on work. The stack names its line. Code `ENDLESS`. */
class EndlessError extends errorWithCode("ENDLESS") {
  static kvraftName = "EndlessError";
}

/** The prices in steps. A step is one pass through a loop, or one call of a function. */
export const PRICE = { await: 20, timer: 100, save: 100, savedByte: 1 / 16, rpc: 500, print: 1000 } as const;

const MAX_EVENT_STEPS = 50_000_000;
const MAX_TEST_STEPS = 10_000_000_000;
const MAX_RPCS = 2_000_000;
const MAX_DEPTH = 10_000;
/** The limits are checked once in this many steps. */
const AUDIT_STEPS = 2048;

/**
 * The stack of the test process. It must hold MAX_DEPTH calls, plus those that a recursion can add before two checks of
 * the limits (audits) have noticed it.
 */
export const STACK_KB = 4000;

/** What the budget needs to know of a run. */
export interface Metered {
  /** Returns how many events the simulation has run. */
  events(): number;
  /** Whether a file is the student's. */
  isOwn(path: string): boolean;
  onExceeded(error: EndlessError): void;
}

interface Account {
  readonly run: Metered;
  /** The number of the simulation's event at the last audit. `eventSteps` counts the steps within that event. */
  event: number;
  eventSteps: number;
  testSteps: number;
  rpcs: number;
  exceeded: EndlessError | null;
}

let account: Account | null = null;
let untilAudit = AUDIT_STEPS;

/** Gives a run its full budget. */
export function openBudget(run: Metered): void {
  account = { run, event: -1, eventSteps: 0, testSteps: 0, rpcs: 0, exceeded: null };
  untilAudit = AUDIT_STEPS;
}

/** Counts work of the student's code. @throws EndlessError */
export function spend(steps: number): void {
  // The student's code can call this function too, and must not earn steps with it.
  untilAudit -= steps > 1 ? steps : 1;
  if (untilAudit <= 0 && account !== null) audit(account);
}

/** Counts an RPC of the student's code. @throws EndlessError */
export function spendRpc(): void {
  if (account !== null) account.rpcs++;
  spend(PRICE.rpc);
}

function audit(open: Account): void {
  if (open.exceeded !== null) throw open.exceeded;
  const steps = AUDIT_STEPS - untilAudit;
  const event = open.run.events();
  const isSameEvent = event === open.event;
  open.event = event;
  open.eventSteps = isSameEvent ? open.eventSteps + steps : 0;
  open.testSteps += steps;
  const complaint = complaintOf(open, isSameEvent);
  if (complaint === null) {
    untilAudit = AUDIT_STEPS;
    return;
  }
  open.exceeded = new EndlessError(complaint);
  open.run.onExceeded(open.exceeded);
  throw open.exceeded;
}

function complaintOf({ run, eventSteps, testSteps, rpcs }: Account, isSameEvent: boolean): string | null {
  const count = (number: number): string => number.toLocaleString("en-US");
  if (eventSteps > MAX_EVENT_STEPS) {
    return `an endless loop? Your code took ${count(MAX_EVENT_STEPS)} steps without waiting for a timer or a message`;
  }
  if (testSteps > MAX_TEST_STEPS) return `your code took more than ${count(MAX_TEST_STEPS)} steps in one test`;
  if (rpcs > MAX_RPCS) return `your code sent more than ${count(MAX_RPCS)} RPCs in one test`;
  // A stack overflow would stop a recursion too, but at a line that depends on the machine and on what V8 has
  // optimized.
  if (isSameEvent && depthOf(run) > MAX_DEPTH) {
    return `an endless recursion? Your code nested more than ${count(MAX_DEPTH)} calls`;
  }
  return null;
}

/** Returns how many calls of the student's functions are on the stack. */
function depthOf(run: Metered): number {
  const { stackTraceLimit, prepareStackTrace } = Error;
  const holder: { stack?: unknown } = {};
  Error.stackTraceLimit = Infinity;
  Error.prepareStackTrace = (_, frames) =>
    frames.filter((frame) => !frame.isAsync() && run.isOwn(frame.getFileName() ?? "")).length;
  try {
    Error.captureStackTrace(holder);
    return holder.stack as number;
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
    Error.prepareStackTrace = prepareStackTrace;
  }
}
