// Builds the `node:module` that a simulated service imports. The service's loader (loader.ts) calls no hooks, so each
// way to install one is reported:
//
// - A call of `register` or `registerHooks` fails the test.
// - A patch of `_load` or `_resolveFilename` has no effect, and causes a warning.
// - A patch of `Module.prototype` throws.

import { notSimulated, type Endpoint } from "../network/index.js";
import { realProcess } from "./resolve.js";
import { refusingView, type Callable, type View } from "./view.js";

/** What the view needs of its boot, which is one start of the service. */
export interface ModuleContext {
  readonly endpoint: Endpoint;
  createRequire(file: string | URL): unknown;
  /** Reports that the program has replaced a function of Node's loader, which has no effect. */
  onHook(refusal: Error): void;
}

const ALLOWED_FUNCTIONS = /^(isBuiltin|findSourceMap|SourceMap|wrap|_nodeModulePaths)$/;
const HOOK_ADVICE =
  "for aliases or a compiler, run your build so that its output needs no hook; " +
  "for a tracing agent, turn it off, or replace its package with a fake through the option modules of run";

const realModule = (): View => realProcess.getBuiltinModule("module") as unknown as View;

export function moduleView(context: ModuleContext): View {
  const exports = exportsOf(context);
  const watchedExports = new Proxy(exports, {
    defineProperty: (_, name, descriptor) => {
      if (name === "_load" || name === "_resolveFilename") context.onHook(hookRefusal(name));
      return Reflect.defineProperty(exports, name, descriptor);
    },
  });

  // The export `Module` offers the same members again. It must share them, so that a patch such as `Module._load = ...`
  // is reported too, and does not reach Node's real loader.
  exports["Module"] = new Proxy(exports["Module"] as Callable, {
    get: (target, name) => Reflect.get(name in exports ? exports : target, name),
    set: (_, name, value) => Reflect.set(watchedExports, name, value),
  });
  return watchedExports;
}

function exportsOf(context: ModuleContext): View {
  const { endpoint, createRequire } = context;
  const replacements: View = {
    createRequire,
    prototype: unpatchablePrototype(context),
    enableCompileCache: () => ({}),
    syncBuiltinESMExports: () => {},
  };
  for (const name of ["register", "registerHooks"].filter((each) => each in realModule())) {
    replacements[name] = () => endpoint.refuse(`${name} of node:module`, "node:module", HOOK_ADVICE);
  }
  return refusingView(endpoint, "node:module", { ...realModule() }, replacements, ALLOWED_FUNCTIONS);
}

/** Returns a `Module.prototype` of which only `require` works. */
function unpatchablePrototype({ endpoint, createRequire }: ModuleContext): View {
  function require(this: { filename?: string } | undefined, specifier: string): unknown {
    // All services share the test's working directory.
    const requirer = this?.filename ?? `${process.cwd()}/`;
    return (createRequire(requirer) as Callable)(specifier);
  }
  const methods = refusingView(endpoint, "node:module", realModule()["prototype"] as object, { require });
  return new Proxy(methods, {
    defineProperty: (_, name) => {
      throw hookRefusal(`prototype.${String(name)}`);
    },
  });
}

function hookRefusal(name: string): Error {
  return notSimulated(`the hook ${name} of node:module`, "node:module", HOOK_ADVICE);
}
