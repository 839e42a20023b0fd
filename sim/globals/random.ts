// The random functions of `crypto`, on a seeded source.

import type { Scopes } from "./scope.js";

type Bytes = ArrayBufferView | ArrayBuffer;

/** `offset` and `size` count elements, as in Node. */
export function randomFillSync<T extends Bytes>(scopes: Scopes, target: T, offset = 0, size?: number): T {
  const { random } = scopes.current;
  const view: ArrayBufferView = ArrayBuffer.isView(target) ? target : new Uint8Array(target);
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  const { BYTES_PER_ELEMENT: width = 1 } = view as { BYTES_PER_ELEMENT?: number };
  const start = offset * width;
  const end = size === undefined ? bytes.length : start + size * width;
  if (!(start >= 0 && start <= end && end <= bytes.length)) {
    throw outOfRange(`bytes ${start} to ${end} are not within a buffer of ${bytes.length}`);
  }
  for (let at = start; at < end; at++) bytes[at] = random.int(0, 255);
  return target;
}

export function randomBytes(scopes: Scopes, size: number): Uint8Array {
  return randomFillSync(scopes, Buffer.alloc(size));
}

/** With one argument, that is the upper bound. The upper bound is excluded. */
export function randomInt(scopes: Scopes, first: number, second?: number): number {
  const min = second === undefined ? 0 : first;
  const max = second ?? first;
  if (!Number.isSafeInteger(min) || !Number.isSafeInteger(max) || min >= max) {
    throw outOfRange(`randomInt needs integers with min below max, not ${min} and ${max}`);
  }
  return scopes.current.random.int(min, max - 1);
}

/** Replaces each x with a random digit, and y with one that marks the UUID's variant. */
function filled(scopes: Scopes, template: string): string {
  const { random } = scopes.current;
  return template.replaceAll(/[xy]/g, (mark) => (mark === "x" ? random.int(0, 15) : random.int(8, 11)).toString(16));
}

export function randomUUID(scopes: Scopes): string {
  return filled(scopes, "xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx");
}

export function randomUUIDv7(scopes: Scopes): string {
  const time = scopes.current.timeOfDay().toString(16).padStart(12, "0");
  return filled(scopes, `${time.slice(0, 8)}-${time.slice(8)}-7xxx-yxxx-xxxxxxxxxxxx`);
}

/** Gives a function the optional callback that Node's has as its last argument. */
export function withCallback(
  draw: (scopes: Scopes, ...args: never[]) => unknown,
): (scopes: Scopes, ...args: never[]) => unknown {
  return (scopes, ...args) => {
    const callback: unknown = args.at(-1);
    if (typeof callback !== "function") return draw(scopes, ...args);
    process.nextTick(callback, null, draw(scopes, ...args.slice(0, -1)));
    return undefined;
  };
}

function outOfRange(message: string): Error {
  return Object.assign(new RangeError(message), { code: "ERR_OUT_OF_RANGE" });
}
