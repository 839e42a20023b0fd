// Where the parts of the package lie. docs/develop/package.md gives the reasons.
import { readFileSync } from "node:fs";
import { posix } from "node:path";

/** The libraries that the build copies into dist/vendor/, by import specifier. Users do not install them. */
export const INLINED = [
  "acorn",
  "cjs-module-lexer",
  "commander",
  "cross-spawn",
  "import-meta-resolve",
  "jsonc-parser",
  "msgpackr/pack",
  "p-retry",
  "prom-client",
  "sucrase",
];

export function vendorFile(specifier) {
  return `dist/vendor/${specifier.split("/")[0]}.js`;
}

/** Points a compiled module's imports of inlined libraries at their copies. Throws if an import has a form that it cannot rewrite. */
export function withVendorImports(path, code) {
  const rewritten = code.replaceAll(/^((?:import|export) .* from )"([^".][^"]*)";$/gm, (line, start, specifier) => {
    if (!INLINED.includes(specifier)) return line;
    return `${start}"${posix.relative(posix.dirname(`dist/${path}`), vendorFile(specifier))}";`;
  });
  const missed = INLINED.find((specifier) => new RegExp(`(from |import[ (])"${specifier}"`).test(rewritten));
  if (missed !== undefined) throw new Error(`${path}: import the inlined ${missed} with \`import ... from\``);
  return rewritten;
}

/** Returns the compiled module behind each import path, by the name of its bundle. */
export function entryPoints() {
  const { exports } = JSON.parse(readFileSync("package.json", "utf8"));
  const modules = Object.entries(exports).filter(([, target]) => target.default);
  return Object.fromEntries(modules.map(([subpath, target]) => [subpath.slice(2) || "index", target.default]));
}

/**
 * Returns the entry of `exports` for an import path. Node (`module-sync`) and bundlers (`module`) take the ES module for `require`
 * too, so that a program has one copy of each class. Only a loader that cannot do that, such as Jest's, takes CommonJS.
 */
export function conditionsOf(name, module) {
  const esm = `./dist/bundle/esm/${name}.js`;
  return {
    types: { require: `./dist/bundle/cjs/${name}.d.cts`, default: module.replace(/\.js$/, ".d.ts") },
    "module-sync": esm,
    module: esm,
    import: esm,
    require: `./dist/bundle/cjs/${name}.cjs`,
    default: module,
  };
}
