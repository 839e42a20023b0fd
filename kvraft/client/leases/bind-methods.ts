/**
 * Lets a program pass these methods on without their object, as in `const { release } = lock`. They are not enumerable,
 * so that `structuredClone` and `postMessage` still accept the object. The types only require that each of
 * `names` is a method of `object`.
 */
export function bindMethods<K extends PropertyKey>(object: Record<NoInfer<K>, () => unknown>, names: K[]): void {
  for (const name of names) {
    Object.defineProperty(object, name, { value: object[name].bind(object), writable: true, configurable: true });
  }
}
