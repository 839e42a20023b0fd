/**
 * Lets a user's subclass assign its own properties under the names of a kvraft class's internal getters. Without a
 * setter, `this.name = value` throws.
 */
export function allowShadowing<T extends object>(prototype: T, names: readonly (keyof T)[]): void {
  for (const name of names) {
    Object.defineProperty(prototype, name, {
      set(this: T, value: unknown) {
        Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
      },
    });
  }
}
