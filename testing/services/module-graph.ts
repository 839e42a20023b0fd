// The graph of modules that loader.ts has linked for one start of a simulated service. These functions follow the ES
// module specification: they resolve a name to its export, build namespace objects, and evaluate modules in order.

import type { Binding, ModuleSyntax } from "./module-syntax.js";

export type Getter = () => unknown;

/** A module as `import` sees it. */
export interface Instance {
  readonly id: string;
  /** The query and fragment of its URL. Each gives an ES module another instance. */
  readonly suffix: string;
  /** Undefined unless it is an ES module. */
  readonly syntax: ModuleSyntax | undefined;
  /** Reads each export that the module defines itself. */
  readonly getters: Map<string, Getter>;
  readonly namespace: object;
  /** The modules that it imports, by specifier. */
  readonly requested: Map<string, Instance>;
  /** Evaluates its own code. */
  run(): Promise<unknown> | undefined;
  /**
   * "linked" means that none of its code has run yet. "evaluated" means that `evaluate` has returned, but the module
   * may still have a `completion` pending. An object holds the error that its evaluation has thrown.
   */
  state: "linked" | "evaluating" | "evaluated" | { readonly error: unknown };
  /** Set while it, or a module that it imports, waits at a top-level `await`. Settles when its code has finished. */
  completion?: Promise<unknown> | undefined;
  /** Whether the namespace has all its names. */
  isComplete?: boolean;
}

/** Returns the getter of an imported name, or undefined if the other module lacks that export. */
export function getterOf(
  importer: Instance,
  { from, name }: Binding,
  visited = new Set<Instance>(),
): Getter | undefined {
  const instance = importer.requested.get(from) as Instance;
  return name === "*" ? () => namespaceOf(instance) : exportOf(instance, name, visited);
}

function exportOf(instance: Instance, name: string, visited = new Set<Instance>()): Getter | undefined {
  const { getters, syntax } = instance;
  if (syntax === undefined || getters.has(name)) return getters.get(name);
  const reexport = syntax.reexports.get(name);
  if (reexport !== undefined) return getterOf(instance, reexport);

  // Search the modules of the `export * from` statements. These may form a cycle, and never pass a default export on.
  if (name === "default" || visited.has(instance)) return undefined;
  visited.add(instance);
  return syntax.stars.map((from) => getterOf(instance, { from, name }, visited)).find(Boolean);
}

function exportedNames(instance: Instance, visited = new Set<Instance>()): string[] {
  if (visited.has(instance)) return [];
  visited.add(instance);
  const { getters, syntax, requested } = instance;
  if (syntax === undefined) return [...getters.keys()];
  const starred = syntax.stars.flatMap((from) => exportedNames(requested.get(from) as Instance, visited));
  return [...getters.keys(), ...syntax.reexports.keys(), ...starred.filter((name) => name !== "default")];
}

/** Returns the object of `import * as`. It may gain names later, because those of CommonJS appear only as it runs. */
export function namespaceOf(instance: Instance): object {
  const { namespace } = instance;
  if (instance.isComplete) return namespace;
  for (const name of exportedNames(instance).toSorted()) {
    const get = exportOf(instance, name);
    if (get !== undefined && !(name in namespace)) Object.defineProperty(namespace, name, { get, enumerable: true });
  }
  instance.isComplete = instance.state === "evaluated";
  return namespace;
}

/** Evaluates a module after those that it imports. It returns a promise only if one of them has a top-level `await`. */
export function evaluate(instance: Instance): Promise<unknown> | undefined {
  if (typeof instance.state === "object") throw instance.state.error;
  if (instance.state !== "linked") return instance.completion;

  instance.state = "evaluating";
  try {
    const pendingImports: Promise<unknown>[] = [];
    for (const imported of instance.requested.values()) {
      const pending = evaluate(imported);
      if (pending !== undefined) pendingImports.push(pending);
    }

    const running = pendingImports.length > 0 ? Promise.all(pendingImports).then(() => instance.run()) : instance.run();
    instance.completion = running?.then(() => {
      // Later importers need not wait.
      instance.completion = undefined;
    });
    instance.state = "evaluated";
    return instance.completion;
  } catch (error) {
    instance.state = { error };
    throw error;
  }
}
