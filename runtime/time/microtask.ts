/** `MICROTASK.then(fn)` runs `fn` as a microtask, and costs less than queueMicrotask. */
export const MICROTASK = Promise.resolve();
