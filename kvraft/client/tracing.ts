// Reports a clerk's calls to the runtime's tracer. While nothing listens, that costs a call one check.

import type { CallTracer, TracedCall } from "../../runtime/index.js";
import type { MethodCall, Dispatch } from "./call-table.js";

/**
 * Runs a call and reports it to the tracer. For a method that returns an iterable, each loop counts as one call.
 * `every` is not reported, because it has no result to wait for. The Clerk calls that its job makes later are reported.
 */
export function traceCall(tracer: CallTracer, call: MethodCall, next: Dispatch): unknown {
  const { name, facts, args } = call;
  if (typeof name !== "string" || facts.returns === "job") return next(call);
  const [key] = args;
  const traced = { method: name, key: typeof key === "string" ? key : undefined };
  if (facts.returns === "iterable") return tracedLoop(tracer, traced, next(call) as AsyncIterable<unknown>);
  return tracer.tracePromise(() => next(call) as Promise<unknown>, traced);
}

/**
 * Wraps `items` so that each loop over it is traced. If `items` is itself an iterator, as a generator is, the wrapper
 * is one too. A program that calls `next` directly then works the same with and without tracing.
 */
function tracedLoop<T>(tracer: CallTracer, call: TracedCall, items: AsyncIterable<T>): AsyncIterable<T> {
  // Each loop is a call of its own, so the tracer gets a separate object for each.
  const iterator = (): AsyncIterableIterator<T> => tracedIterator(tracer, { ...call }, items[Symbol.asyncIterator]());
  return "next" in items ? iterator() : { [Symbol.asyncIterator]: iterator };
}

/** Wraps an iterator. The traced call begins with its first step, and ends when it is done or fails. */
function tracedIterator<T>(tracer: CallTracer, call: TracedCall, inner: AsyncIterator<T>): AsyncIterableIterator<T> {
  let outcome: { end: () => void; fail: (error: unknown) => void } | undefined;

  const traceStep = (takeStep: () => Promise<IteratorResult<T>>): Promise<IteratorResult<T>> => {
    if (outcome === undefined) {
      // The tracer follows a promise, so it gets one that settles when the loop ends.
      const ended = new Promise<void>((resolve, reject) => {
        outcome = { end: resolve, fail: reject };
      });
      // The error is ignored here, because the loop gets it from `next`.
      tracer.tracePromise(() => ended, call).catch(() => {});
    }

    const step = takeStep();
    step.then(
      ({ done }) => {
        if (done) outcome?.end();
      },
      (error: unknown) => outcome?.fail(error),
    );
    return step;
  };

  // The wrapper has the optional method `throw` only if `inner` has it.
  const innerThrow = inner.throw?.bind(inner);
  const iterator: AsyncIterableIterator<T> = {
    next: () => traceStep(() => inner.next()),
    return: (value?: unknown) => traceStep(() => inner.return?.(value) ?? Promise.resolve({ done: true, value })),
    ...(innerThrow && { throw: (thrown?: unknown) => traceStep(() => innerThrow(thrown)) }),
    [Symbol.asyncIterator]: () => iterator,
  };
  return iterator;
}
