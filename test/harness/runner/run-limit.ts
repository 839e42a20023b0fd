import { setRunTimeout } from "../../../tools/timeout/index.js";

/** Rejects if `run` takes more than `limitMs`, not counting the time in which it waits for a core. */
export function withinRunLimit<T>(limitMs: number, run: () => T | Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const running = Promise.resolve().then(run);
    const expire = (): void => {
      reject(new Error(`the test has not ended after ${limitMs / 1000} s; look for a hang`));
      // The cleanup often ends the call that hangs, whose error says what it was waiting for.
      running.catch((error: unknown) => console.error("After its timeout, the test failed with", error));
    };
    void running.finally(setRunTimeout(expire, limitMs)).then(resolve, reject);
  });
}
