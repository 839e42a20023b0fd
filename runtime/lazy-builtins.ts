// Functions of Node's modules that are slow to load, and that many programs never use. Each loads its module when
// called.

/** The part of `AsyncLocalStorage` that is used. The package's declarations must compile without Node's. */
export interface AsyncContext<T> {
  run<Result>(store: T, callback: () => Result): Result;
  getStore(): T | undefined;
  disable(): void;
}

/** Returns undefined in a browser, which has no such class. */
export function newAsyncLocalStorage<T>(): AsyncContext<T> | undefined {
  const hooks = (globalThis as { process?: Partial<NodeJS.Process> }).process?.getBuiltinModule?.("node:async_hooks");
  return hooks?.AsyncLocalStorage && new hooks.AsyncLocalStorage<T>();
}

export function isIP(text: string): number {
  return process.getBuiltinModule("node:net").isIP(text);
}

export function crc32(data: string | Uint8Array, start?: number): number {
  return process.getBuiltinModule("node:zlib").crc32(data, start);
}

/** Unlike `instanceof`, this is true for a promise of another realm, and false for that of a library. */
export function isNativePromise(value: unknown): boolean {
  return process.getBuiltinModule("node:util").types.isPromise(value);
}
