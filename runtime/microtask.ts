/** `MICROTASK.then(act)` runs `act` at the end of the present turn, and costs less than queueMicrotask. */
export const MICROTASK = Promise.resolve();
