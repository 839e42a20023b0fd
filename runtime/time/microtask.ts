/**
 * `MICROTASK.then(fn)` runs `fn` as a microtask, and costs less than queueMicrotask. An async function returns a native
 * promise even if the program has replaced the global `Promise`.
 */
export const MICROTASK: Promise<void> = (async () => {})();
