// Finds out from the stack which code has called a global such as `Date.now`. The simulator uses this to exempt the
// test runner's calls from its checks, and to name the offending file in an error.

export type AnyFunction = (...args: never[]) => unknown;

/** vitest reads the clock and sets timers to report a console.log or the result of an expect. */
export const TEST_RUNNER = /[\\/]node_modules[\\/](?:vitest|@vitest)[\\/]/;

/** Returns the frames below `callee`. They are not formatted, which would take most of the time. */
export function framesBelow(callee: AnyFunction, depth: number): NodeJS.CallSite[] {
  const holder: { stack?: unknown } = {};
  const { stackTraceLimit, prepareStackTrace } = Error;
  Error.stackTraceLimit = depth;
  Error.prepareStackTrace = (_error, frames) => frames;
  Error.captureStackTrace(holder, callee);
  const frames = holder.stack as NodeJS.CallSite[];
  Error.stackTraceLimit = stackTraceLimit;
  Error.prepareStackTrace = prepareStackTrace;
  return frames;
}

/** Returns the file of a frame, or "" if the frame is Node's or V8's own. */
export function fileOf(frame: NodeJS.CallSite): string {
  // Evaluated code is attributed to the code that created it, so the guard never exempts it.
  const file = (frame.isEval() ? frame.getEvalOrigin() : frame.getFileName()) ?? "";
  return file.startsWith("node:") ? "" : file;
}

/** Returns the file that has called `callee`, ignoring Node's own frames, or "" if there is none. */
export function callerOf(callee: AnyFunction): string {
  const within = (depth: number): string | undefined => framesBelow(callee, depth).map(fileOf).find(Boolean);
  // The first frame nearly always decides, and capturing the others costs ten times as much.
  return within(1) ?? within(Error.stackTraceLimit) ?? "";
}

/** Node calls the public setImmediate after an uncaught exception, and exits if that throws. */
export function isCalledByErrorHandler(callee: AnyFunction): boolean {
  return framesBelow(callee, 1)[0]?.getFileName() === "node:internal/process/execution";
}
