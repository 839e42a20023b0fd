// Makes the functions that a simulated service's ES module imports get undefined as `this`, as in Node.
//
// A compiled module finds its imports in a `with` scope, and a call through `with` passes that scope as `this`. A call
// of a plain variable does not. So compile.ts also declares a plain variable for each import, outside the `with`:
//
//   let f;
//   scope[SETTERS] = { f: (value) => f = value };
//   with (scope) { f() }
//
// Before `with` resolves `f`, it reads `scope[Symbol.unscopables].f`. If that is true, it skips the scope, and finds
// the plain variable. A getter on that property thus runs just before each use of the import, and can fill the
// variable in time.

import { SETTERS } from "./compile.js";

export function unbindImportedFunctions(scope: object): void {
  const setters = Reflect.get(scope, SETTERS) as Record<string, (value: unknown) => void>;
  const unscopables = Object.create(null) as object;
  for (const [name, setPlainVariable] of Object.entries(setters)) {
    // An export may be reassigned. Its source is searched again only if it has changed.
    let lastValue: unknown;
    let skipsScope = false;
    const beforeUse = (): boolean => {
      const value: unknown = Reflect.get(scope, name);
      if (value !== lastValue) skipsScope = mentionsThis(value);
      lastValue = value;
      setPlainVariable(value);
      return skipsScope;
    };
    Object.defineProperty(unscopables, name, { get: beforeUse });
  }
  Reflect.set(scope, Symbol.unscopables, unscopables);
}

function mentionsThis(value: unknown): boolean {
  return typeof value === "function" && /\bthis\b/.test(Function.toString.call(value));
}
