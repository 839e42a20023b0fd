// Values that exist once in a process, however often this package is loaded. They are kept on `globalThis`.

/**
 * Returns the process's one value of this name. It outlives hot reloading, which may evaluate this package's modules
 * again.
 */
export function processWide<T extends object>(name: string, make: () => T): T {
  const globals = globalThis as Record<symbol, T | undefined>;
  return (globals[Symbol.for(`kvraft.${name}`)] ??= protectFromJest(make()));
}

/**
 * Marks an object that goes on `globalThis`, and returns it. After each test file, Jest 30 disables the properties of
 * unmarked ones. A simulation or a store that has outlived its test would then crash the whole process.
 */
export function protectFromJest<T extends object>(value: T): T {
  const mark = Symbol.for("$$jest-protect-from-deletion");
  // The empty list stands for all properties.
  if (!(mark in value)) Reflect.defineProperty(value, mark, { value: [], configurable: true, writable: true });
  return value;
}
