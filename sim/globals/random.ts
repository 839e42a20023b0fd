// The random functions of `crypto` for simulated code. They use the calling machine's seeded source, so runs repeat.
// Each calls the real function first, so that it refuses what Node refuses.

import nodeCrypto from "node:crypto";

import { realFunction } from "../../runtime/index.js";
import type { Scopes } from "./scope.js";

type Bytes = ArrayBufferView | ArrayBuffer;

const real = {
  randomBytes: realFunction(nodeCrypto.randomBytes),
  randomFillSync: realFunction(nodeCrypto.randomFillSync),
  randomInt: realFunction(nodeCrypto.randomInt) as (first: number, second?: number) => void,
  getRandomValues: realFunction(Reflect.get(crypto, "getRandomValues")).bind(crypto) as (target: Bytes) => void,
};

export function randomFillSync<T extends Bytes>(scopes: Scopes, target: T, offset?: number, size?: number): T {
  real.randomFillSync(target as Uint8Array, offset, size);
  return fill(scopes, target, offset, size);
}

export function getRandomValues<T extends Bytes>(scopes: Scopes, target: T): T {
  real.getRandomValues(target);
  return fill(scopes, target);
}

/** `offset` and `size` count elements, as in Node. */
function fill<T extends Bytes>(scopes: Scopes, target: T, offset = 0, size?: number): T {
  const { random } = scopes.current;
  const view: ArrayBufferView = ArrayBuffer.isView(target) ? target : new Uint8Array(target);
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  const { BYTES_PER_ELEMENT: width = 1 } = view as { BYTES_PER_ELEMENT?: number };
  const start = offset * width;
  const end = size === undefined ? bytes.length : start + size * width;
  for (let at = start; at < end; at++) bytes[at] = random.int(0, 255);
  return target;
}

export function randomBytes(scopes: Scopes, size: number): Uint8Array {
  return fill(scopes, real.randomBytes(size));
}

/** With one argument, that is the upper bound. The upper bound is excluded. */
export function randomInt(scopes: Scopes, first: number, second?: number): number {
  real.randomInt(first, second);
  return scopes.current.random.int(second === undefined ? 0 : first, (second ?? first) - 1);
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
