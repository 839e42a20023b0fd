/**
 * An equality tester for `toEqual` and its relatives, which otherwise take seconds for a megabyte of bytes. It decides
 * only that two byte arrays of one class are equal, and leaves every other case to vitest.
 */
export function areSameBytes(a: unknown, b: unknown): true | undefined {
  if (!(a instanceof Uint8Array) || !(b instanceof Uint8Array)) return undefined;
  return a.constructor === b.constructor && Buffer.compare(a, b) === 0 ? true : undefined;
}
