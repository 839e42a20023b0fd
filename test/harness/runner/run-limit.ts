import { setRunTimeout } from "../../../tools/timeout/index.js";

/** Rejects if `run` takes more than `limitMs`, not counting the time in which it waits for a core. */
export function withinRunLimit<T>(limitMs: number, run: () => T | Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const expire = (): void => reject(new Error(`the test has not ended after ${limitMs / 1000} s; look for a hang`));
    const cancel = setRunTimeout(expire, limitMs);
    void Promise.resolve().then(run).finally(cancel).then(resolve, reject);
  });
}
