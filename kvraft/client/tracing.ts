// Reports a clerk's calls to the runtime's tracer. While nothing listens, that costs a call one check.

import type { CallTracer, TracedCall } from "../../runtime/index.js";

type Method = (...args: unknown[]) => unknown;

/** These return an iterable, and each loop over it counts as one call. */
const ITERATING = new Set(["scan", "watch", "observe", "follow"]);
/** A job has no result to wait for. The calls that it makes are traced one by one. */
const UNTRACED = new Set(["constructor", "every"]);

/** Wraps every named method of a clerk's class, so that a new call cannot be left out. */
export function traceCalls<T extends object>(prototype: T, tracerOf: (clerk: T) => CallTracer | undefined): void {
  const methods = prototype as Record<string, Method>;
  for (const name of Object.getOwnPropertyNames(prototype)) {
    if (UNTRACED.has(name)) continue;
    const method = methods[name] as Method;
    const traced = function (this: T, ...args: unknown[]): unknown {
      const tracer = tracerOf(this);
      if (tracer === undefined || !tracer.hasSubscribers) return method.apply(this, args);
      const [key] = args;
      const call = { method: name, key: typeof key === "string" ? key : undefined };
      if (ITERATING.has(name)) return tracedLoop(tracer, call, method.apply(this, args) as AsyncIterable<unknown>);
      return tracer.tracePromise(() => method.apply(this, args) as Promise<unknown>, call);
    };
    methods[name] = Object.defineProperties(traced, { name: { value: name }, length: { value: method.length } });
  }
}

/** Keeps the shape of `items`, so that a subscriber changes nothing for a program that calls a generator's `next` itself. */
function tracedLoop<T>(tracer: CallTracer, call: TracedCall, items: AsyncIterable<T>): AsyncIterable<T> {
  const iterator = (): AsyncIterableIterator<T> => tracedIterator(tracer, { ...call }, items[Symbol.asyncIterator]());
  return "next" in items ? iterator() : { [Symbol.asyncIterator]: iterator };
}

/** The call begins with the first step. */
function tracedIterator<T>(tracer: CallTracer, call: TracedCall, inner: AsyncIterator<T>): AsyncIterableIterator<T> {
  let outcome: { end: () => void; fail: (error: unknown) => void } | undefined;
  const observed = (takeStep: () => Promise<IteratorResult<T>>): Promise<IteratorResult<T>> => {
    if (outcome === undefined) {
      const ended = new Promise<void>((end, fail) => (outcome = { end, fail }));
      // The loop gets the same error from `next`.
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
  const raise = inner.throw?.bind(inner);
  const iterator: AsyncIterableIterator<T> = {
    next: () => observed(() => inner.next()),
    return: (value?: unknown) => observed(() => inner.return?.(value) ?? Promise.resolve({ done: true, value })),
    ...(raise && { throw: (thrown?: unknown) => observed(() => raise(thrown)) }),
    [Symbol.asyncIterator]: () => iterator,
  };
  return iterator;
}
