// The module loader of a simulated service, for CommonJS and ES modules. Each start of the service gets its own. It
// evaluates every file anew, also those in node_modules, so no state survives a restart or is shared between machines.
// Node's own loaders cannot do that, because they never forget an ES module.
//
// compile.ts turns each file into a function. An ES module becomes a generator, roughly:
//
//   with (scope) function* (importer, publish) { publish(getters of the exports); yield; the module's code }
//
// `scope` holds the service's globals and a getter for each import. Loading then has two phases, as in Node. Linking
// runs the generator's first step for a module and all that it imports. Evaluation runs the second steps, imports
// first (module-graph.ts).
//
// A module's id is the path of its file, or a name such as "node:fs". A fake is the test's replacement for a module:
// either an object with the exports, or the path of another file.

import { dirname } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

import { getOrMake } from "../../runtime/index.js";
import { compile, isDeclaredModule, isDeclaredScript, type ModuleBody } from "./compile.js";
import { checkImports, followsNodeRules, importableNames, neededBindings } from "./import-checks.js";
import { evaluate, getterOf, namespaceOf, type Getter, type Instance } from "./module-graph.js";
import type { Binding, ModuleSyntax } from "./module-syntax.js";
import { builtinId, isFile, resolveId, resolverOf, type Loading } from "./resolve.js";
import { TYPESCRIPT } from "./tsconfig.js";
import { unbindImportedFunctions } from "./unbind-imports.js";

export interface LoaderOptions {
  readonly entry: string;
  /** The names that shadow the real globals. */
  readonly globals: object;
  /**
   * The test's replacements, by package name, id or path. Each is the module's exports, or the path of another file.
   */
  readonly fakes: ReadonlyMap<string, object | string>;
  /** Returns a built-in, or a module of kvraft. */
  readonly provide: (id: string) => unknown;
}

interface CommonJsModule {
  readonly id: string;
  readonly filename: string;
  readonly path: string;
  readonly parent: CommonJsModule | null;
  readonly children: CommonJsModule[];
  readonly paths: string[];
  exports: unknown;
  loaded: boolean;
  require?: (specifier: string) => unknown;
}

export class Loader {
  readonly #options: LoaderOptions;
  /** This is `require.cache`. */
  readonly #cache = Object.create(null) as Record<string, CommonJsModule | undefined>;
  readonly #instances = new Map<string, Instance>();
  /**
   * A module with a top-level `await` is compiled to an async generator, so its linking step returns a promise. Its
   * code can start synchronously only after that promise has settled. These promises settle in the order of their
   * creation, so it is enough to wait for the last one.
   */
  #lastAsyncLink: Promise<unknown> | undefined;

  constructor(options: LoaderOptions) {
    this.#options = options;
  }

  /** Returns a promise if the program waits at a top-level `await`. */
  start(): Promise<unknown> | undefined {
    const entry = this.#link(this.#options.entry);
    const isTypeScriptAsCommonJs = TYPESCRIPT.test(entry.id) && entry.syntax === undefined;
    const fakes = isTypeScriptAsCommonJs ? this.#linkAwaitingFakes() : [];
    if (this.#lastAsyncLink === undefined) return evaluate(entry);
    return this.#lastAsyncLink.then(async () => {
      for (const fake of fakes) await evaluate(fake);
      return evaluate(entry);
    });
  }

  /**
   * Links the fake files that have a top-level `await`. TypeScript may compile a program's imports to `require`, which
   * cannot wait, so these fakes are evaluated before such a program.
   */
  #linkAwaitingFakes(): Instance[] {
    const files = [...this.#options.fakes.values()].filter((fake) => typeof fake === "string");
    return files.filter((file) => compile(file).syntax?.hasTopLevelAwait).map((file) => this.#link(file));
  }

  #isFakeFile(id: string): boolean {
    return [...this.#options.fakes.values()].includes(id);
  }

  #isReplacedByObject(id: string): boolean {
    const fake = this.#options.fakes.get(id);
    return fake !== undefined && typeof fake !== "string";
  }

  /** Whether a module comes from its file, and not from the simulator or the test. */
  #comesFromFile(id: string): boolean {
    return isFile(id) && !this.#isReplacedByObject(id);
  }

  /**
   * Throws, as Node does, if an ES module lies in a package that declares CommonJS. Two kinds of files are exempt:
   * those that import-checks.ts does not hold to Node's rules, such as installed packages, and the test's own fakes.
   */
  #checkFormat(id: string): void {
    if (!isDeclaredScript(id) || !followsNodeRules(id) || this.#isFakeFile(id)) return;
    throw new SyntaxError(`${id} is an ES module, but its package.json has "type": "commonjs"; rename it to .mjs`);
  }

  /** Returns the `require` of a file. */
  requireFor(pathOrUrl: string | URL): (specifier: string) => unknown {
    const file = String(pathOrUrl).startsWith("file:") ? fileURLToPath(pathOrUrl) : String(pathOrUrl);
    const require = (specifier: string): unknown => {
      const id = this.#resolve(specifier, file, "require");
      const exports = this.#require(id, file);
      // In TypeScript, this call may be a compiled `import`, which must find the default export of a fake.
      const mayImportFake = TYPESCRIPT.test(file) && !this.#comesFromFile(id);
      return mayImportFake ? withEsModuleMark(exports) : exports;
    };
    const resolve = (specifier: string, options?: NodeJS.RequireResolveOptions): string =>
      resolverOf(file)(specifier, options);
    return Object.assign(require, {
      resolve,
      cache: this.#cache,
      main: this.#cache[this.#options.entry],
      extensions: {},
    });
  }

  #resolve(specifier: string, parent: string, by: Loading): string {
    const { fakes } = this.#options;
    // A package that has a fake need not be installed.
    const id = fakes.has(specifier) ? specifier : resolveId(specifier, parent, by);
    const fake = fakes.get(id);
    if (typeof fake !== "string") return id;
    // A fake may import the module that it replaces.
    return fake === parent ? resolveId(specifier, parent, by) : fake;
  }

  // ---- CommonJS -----------------------------------------------------------------------------------------------------

  #require(id: string, parent?: string): unknown {
    if (this.#isReplacedByObject(id)) return this.#options.fakes.get(id);
    if (!isFile(id)) return this.#options.provide(id.startsWith("kvraft") ? id : builtinId(id));
    const cached = this.#cache[id];
    if (cached !== undefined) return cached.exports;

    const compiled = compile(id);
    if (compiled.syntax !== undefined) return this.#requireEsModule(id);

    const path = dirname(id);
    const module: CommonJsModule = {
      id,
      filename: id,
      path,
      parent: this.#cache[parent ?? ""] ?? null,
      children: [],
      paths: [],
      exports: {},
      loaded: false,
    };
    this.#cache[id] = module;
    module.require = this.requireFor(id);
    try {
      const body = compiled.bodyIn(this.#options.globals);
      body.call(module.exports, module.exports, module.require, module, id, path, this.#importerFor(id));
    } catch (error) {
      Reflect.deleteProperty(this.#cache, id);
      throw error;
    }
    module.loaded = true;
    return module.exports;
  }

  #requireEsModule(id: string): unknown {
    const instance = this.#link(id);
    if (evaluate(instance) !== undefined) {
      const error = new Error(`${id} waits at a top-level await, so it cannot be required; use import()`);
      throw Object.assign(error, { code: "ERR_REQUIRE_ASYNC_MODULE" });
    }

    // These are Node's rules. An export named "module.exports" replaces the namespace. Otherwise a module with a
    // default export gets the mark `__esModule`, by which compiled imports find that export.
    const namespace = namespaceOf(instance);
    if ("module.exports" in namespace) return namespace["module.exports"];
    if (!("default" in namespace) || "__esModule" in namespace) return namespace;
    return Object.create(null, { ...Object.getOwnPropertyDescriptors(namespace), __esModule: { value: true } });
  }

  // ---- ES modules ---------------------------------------------------------------------------------------------------

  /** Returns what stands in for `import()` and `import.meta` in a file. */
  #importerFor(file: string, suffix = ""): object {
    const importer = async (specifier: unknown): Promise<object> => {
      await new Promise((resolve) => setImmediate(resolve));
      const instance = this.#linkImport(String(specifier), file);
      await this.#lastAsyncLink;
      await evaluate(instance);
      return namespaceOf(instance);
    };
    let meta: object | undefined;
    return Object.defineProperty(importer, "meta", { get: () => (meta ??= this.#metaOf(file, suffix)) });
  }

  #metaOf(filename: string, suffix: string): object {
    const url = pathToFileURL(filename).href + suffix;
    const resolve = (specifier: string): string => {
      if (/^\.{0,2}\//.test(specifier)) return new URL(specifier, url).href;
      const id = resolveId(specifier, filename, "import");
      return isFile(id) ? pathToFileURL(id).href : id;
    };
    return { url, filename, dirname: dirname(filename), main: filename === this.#options.entry, resolve };
  }

  #linkImport(specifier: string, importer: string): Instance {
    const id = this.#resolve(specifier, importer, "import");
    return this.#link(id, urlSuffixOf(specifier), this.#copiesExports(id, importer));
  }

  /**
   * A CommonJS module can be imported in Node's way (`#copyCommonJs`) or in a bundler's (`#wrapCommonJs`). Returns true
   * for Node's way.
   */
  #copiesExports(id: string, importer: string): boolean {
    if (!this.#comesFromFile(id) || this.#isFakeFile(id)) return false;
    if (TYPESCRIPT.test(id) || !followsNodeRules(importer)) return false;
    return !this.#isEsModule(id);
  }

  #isEsModule(file: string): boolean {
    // Ask a linked instance first, because `compile` may read the file again.
    const syntax = this.#instances.get(file)?.syntax ?? compile(file).syntax;
    return syntax !== undefined;
  }

  /** Creates the instances of a module and of all that it imports. No code of theirs runs yet. */
  #link(id: string, suffix = "", copiesExports = false): Instance {
    const key = id + suffix + (copiesExports ? "\0copy" : "");
    const known = this.#instances.get(key);
    if (known !== undefined) return known;

    const compiled = this.#comesFromFile(id) ? compile(id) : undefined;
    const instance: Instance = {
      id,
      suffix,
      syntax: compiled?.syntax,
      getters: new Map(),
      namespace: Object.create(null, { [Symbol.toStringTag]: { value: "Module" } }) as object,
      requested: new Map(),
      // For an ES module, `#linkEsModule` replaces this function.
      run: () => (copiesExports ? this.#copyCommonJs(instance) : this.#wrapCommonJs(instance)),
      state: "linked",
    };
    this.#instances.set(key, instance);
    try {
      if (compiled?.syntax !== undefined) this.#linkEsModule(instance, compiled.syntax, compiled.bodyIn);
    } catch (error) {
      this.#instances.delete(key);
      throw error;
    }
    return instance;
  }

  /** Imports a CommonJS module as Node does: after it has run, the exports that its source shows are copied once. */
  #copyCommonJs({ id, getters }: Instance): undefined {
    const exports = this.#require(id);
    const holder = Object(exports) as Record<string, unknown>;
    for (const name of importableNames(id) ?? Object.keys(holder)) {
      let value: unknown;
      getters.set(name, () => value);
      try {
        if (Object.hasOwn(holder, name)) value = holder[name];
      } catch {
        // Node also ignores a getter that throws.
      }
    }
    getters.set("default", () => exports);
  }

  /** Imports a CommonJS module as a bundler does: each access reads the export's current value. */
  #wrapCommonJs({ id, getters }: Instance): undefined {
    const exports = this.#require(id);
    const holder = Object(exports) as Record<string, unknown>;
    const names = Object.getOwnPropertyNames(holder);
    for (const name of names) if (name !== "prototype") getters.set(name, () => holder[name]);

    // The default import is the whole exports object, unless the module stands for an ES module with its own default
    // export. A .cts file never does: it is CommonJS by its name, also to Node.
    const standsForEsModule = !this.#comesFromFile(id) || (id.endsWith(".ts") && "__esModule" in holder);
    if (standsForEsModule && getters.has("default")) return;
    getters.set("default", () => exports);
  }

  #linkEsModule(instance: Instance, syntax: ModuleSyntax, bodyIn: (scope: object) => ModuleBody): void {
    const { id, getters, requested } = instance;
    this.#checkFormat(id);

    const scope = this.#scopeOf(instance, syntax);
    const body = bodyIn(scope);
    unbindImportedFunctions(scope);

    // The generator's first step publishes the exports. It comes before the imports are linked, which may form a cycle.
    const steps = body(this.#importerFor(id, instance.suffix), (published) => {
      for (const [name, get] of published) getters.set(name, get);
    });
    const firstStep = steps.next();
    if (syntax.hasTopLevelAwait) this.#lastAsyncLink = firstStep as Promise<unknown>;
    for (const specifier of syntax.requests) {
      getOrMake(requested, specifier, () => this.#linkImport(specifier, id));
    }

    // Imports from CommonJS, JSON and built-ins are checked here, against Node's rules. A fake object is exempt.
    const idUnlessFake = (from: string): string | undefined => {
      const importedId = (requested.get(from) as Instance).id;
      return this.#isReplacedByObject(importedId) ? undefined : importedId;
    };
    checkImports(id, syntax, idUnlessFake);

    instance.run = () => {
      // Imports from ES modules are checked only here, when all are linked. Names that may be types are left out.
      for (const binding of neededBindings(id, syntax)) this.#checkIsExported(instance, binding);
      const step = steps.next();
      return syntax.hasTopLevelAwait ? (step as Promise<unknown>) : undefined;
    };
  }

  /** Returns the `with` scope of an ES module: the service's globals, and a getter for each import. */
  #scopeOf(instance: Instance, syntax: ModuleSyntax): object {
    const { id } = instance;
    const scope = Object.create(this.#options.globals) as object;
    // A build may turn TypeScript into CommonJS, unless the file's name or package declares it an ES module. So the
    // file may use the variables of CommonJS.
    if (TYPESCRIPT.test(id) && !isDeclaredModule(id)) {
      Object.assign(scope, { require: this.requireFor(id), __filename: id, __dirname: dirname(id) });
    }

    for (const [local, binding] of syntax.imports) {
      // The exporting module may not be linked yet, so its getter is looked up at the first use, and then cached.
      let readExport: Getter | undefined;
      const get = (): unknown => {
        readExport ??= getterOf(instance, binding);
        return readExport?.();
      };
      Object.defineProperty(scope, local, { get });
    }
    return scope;
  }

  /** Throws if the binding names an export that an ES module lacks. */
  #checkIsExported(importer: Instance, binding: Binding): void {
    const { from, name } = binding;
    const { id, syntax } = importer.requested.get(from) as Instance;
    // A fake need not have a name that the importer only re-exports.
    const isReexportOfFake = this.#isFakeFile(id) && [...(importer.syntax?.reexports.values() ?? [])].includes(binding);
    if (isReexportOfFake) return;
    if (syntax === undefined || getterOf(importer, binding) !== undefined) return;
    throw new SyntaxError(`${importer.id}: the module "${from}" does not provide an export named "${name}"`);
  }
}

/**
 * Returns the query and fragment of a path or a file URL, such as "?v=2" of "./a.mjs?v=2". A package's name has none.
 */
function urlSuffixOf(specifier: string): string {
  const isPathOrFileUrl = /^(\.|\/|file:)/.test(specifier);
  if (!isPathOrFileUrl) return "";
  return /[?#].*/.exec(specifier)?.[0] ?? "";
}

/**
 * Adds `__esModule` to a fake that has a `default`. An import that TypeScript has compiled to `require` uses that
 * export only if it sees this mark.
 */
function withEsModuleMark(exports: unknown): unknown {
  if (!Object.hasOwn(Object(exports), "default") || "__esModule" in (exports as object)) return exports;
  return new Proxy(exports as object, { get: (target, key) => key === "__esModule" || Reflect.get(target, key) });
}
