import { setRunTimeout } from "../../../tools/timeout/index.js";

/** Rejects if `run` takes more than `limitMs`, not counting the time in which it waits for a core. */
export function withinRunLimit<T>(limitMs: number, run: () => T | Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const expire = (): void => reject(new Error(`the test has not ended after ${limitMs / 1000} s; look for a hang`));
    const cancel = setRunTimeout(expire, limitMs);
    void Promise.resolve().then(run).finally(cancel).then(resolve, reject);
  });
}

/** Returns the `timeout` of a long test in virtual time. It defers to the low-priority runner if that allows as much. */
export function longTimeout(ms: number): number {
  return Number(process.env["TEST_LIMIT_MS"]) >= ms ? 0 : ms;
}
