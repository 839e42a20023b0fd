// The bundles of the package: two pages, the command line, the inlined libraries, and the library that applications load.

import { readFileSync } from "node:fs";
import { dirname, normalize, posix, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { defineConfig, type InputOptions, type OutputOptions, type Plugin } from "rolldown";
import { esmExternalRequirePlugin } from "rolldown/plugins";

import { licensesOf } from "./notices.mjs";
import { entryPoints, INLINED, vendorFile } from "./package-layout.mjs";
import { rewrite } from "./rewrite.js";

/** Paths are compared with forward slashes, which Windows accepts too. */
const slashed = (path: string): string => path.replaceAll("\\", "/");

const root = slashed(fileURLToPath(new URL("../", import.meta.url)));
const page = `${root}tools/inspector/page/`;
const shims = `${page}shims/`;

/** Browser replacements for the Node modules that the simulation imports. */
const SHIMS: Readonly<Record<string, string>> = {
  "node:events": `${shims}globals.ts`,
  "node:zlib": `${shims}zlib.ts`,
  [`${root}runtime/lazy-builtins.ts`]: `${shims}zlib.ts`,
  [`${root}storage/node-disk.ts`]: `${shims}node-disk.ts`,
  // The page's own timers and randomness must keep working.
  [`${root}sim/guard.ts`]: `${shims}guard.ts`,
};

function shimNode(): Plugin {
  return {
    name: "shim-node",
    resolveId(source, importer) {
      const path =
        source.startsWith(".") && importer ? resolve(dirname(importer), source.replace(/\.js$/, ".ts")) : source;
      // The bundler identifies a module by its native path. A second spelling would bundle the shim twice.
      const shim = SHIMS[slashed(path)];
      if (shim !== undefined) return normalize(shim);
      return source.startsWith("node:") ? { id: `\0${source}` } : null;
    },
    load(id) {
      return id.startsWith("\0node:") ? { code: "export default {};", moduleSideEffects: false } : null;
    },
  };
}

const shimEventLoop = rewrite("shim-event-loop", (code, path) =>
  path === `${root}sim/scheduler.ts` ? `${importOf("{ setImmediate }", "globals.ts")}\n${code}` : code,
);

const shimBuffer = rewrite("shim-buffer", (code, path) => {
  const isOwn = path.startsWith(root) && !path.includes("node_modules") && !path.startsWith(shims);
  return isOwn && /\bBuffer\b/.test(code) ? `${importOf("{ Buffer }", "buffer.ts")}\n${code}` : code;
});

function importOf(names: string, file: string): string {
  return `import ${names} from ${JSON.stringify(normalize(shims + file))};`;
}

/** Escapes the sequences that would end a script element. */
function inScript(code: string): string {
  return code.replaceAll("</script", "<\\/script").replaceAll("<!--", "<\\!--");
}

/** Puts styles and script into the page.html of `folder`. With `exportName`, page.js exports a function that returns the page. */
function writePage(folder: string, styles: readonly string[], exportName?: string): Plugin {
  return {
    name: "write-page",
    generateBundle(_options, bundle) {
      const [script] = Object.values(bundle);
      if (script?.type !== "chunk") throw new Error("the page's script was not built");
      const html = readFileSync(`${folder}page.html`, "utf8");
      const parts = html.split(/\/\* (style|script) \*\//);
      if (parts.length !== 5) throw new Error("page.html must hold /* style */ and /* script */ once");
      const texts: Record<string, string> = {
        style: styles.map((file) => readFileSync(folder + file, "utf8")).join(""),
        script: inScript(script.code),
      };
      const source = parts.map((part, i) => (i % 2 === 1 ? texts[part] : part)).join("");
      delete bundle[script.fileName];
      this.emitFile({ type: "asset", fileName: "page.html", source });
      if (exportName === undefined) return;
      const module = `export async function ${exportName}() {\n  return ${JSON.stringify(source)};\n}\n`;
      this.emitFile({ type: "asset", fileName: "page.js", source: module });
    },
  };
}

/** The inspector: one HTML file with its style and script, and a placeholder for a record. */
export const input = {
  input: "tools/inspector/page/main.ts",
  platform: "browser",
  // Parts of Node that the page never calls.
  shimMissingExports: true,
  logLevel: "silent",
  plugins: [shimNode(), shimEventLoop, shimBuffer, writePage(page, ["page.css", "stage/stage.css"])],
} satisfies InputOptions;

export const output = {
  dir: "dist/tools/inspector",
  entryFileNames: "page.js",
  format: "iife",
  minify: true,
  postFooter: licensesOf,
} satisfies OutputOptions;

/** The status page that a node serves. */
const dashboard = defineConfig({
  input: "tools/dashboard/main.ts",
  platform: "browser",
  logLevel: "silent",
  plugins: [writePage(`${root}tools/dashboard/`, ["page.css"], "statusPage")],
  output: {
    dir: "dist/server/monitoring",
    entryFileNames: "script.js",
    format: "iife",
    minify: true,
    postFooter: licensesOf,
  },
});

/** Commands for a running cluster. As separate modules they take longer to load than the cluster takes to answer. */
const QUICK = /\b(outside|store|keys|lock|operate|user)(\.js|\.ts)$/;
const OF_COMMANDS = /(^\.|\/cli)(\/[\w-]+){1,2}\.[jt]s$/;

/**
 * Bundles the command line into one file, from which these commands start faster. The others are loaded from the modules beside
 * it. The bundle is CommonJS, because Node 20 takes longer to load an ES module.
 */
const cli = defineConfig({
  input: "tools/cli/main.ts",
  platform: "node",
  logLevel: "silent",
  resolve: { mainFields: ["module", "main"] },
  external: (id, importer) =>
    id.startsWith("node:") ||
    (slashed(importer ?? "").endsWith("/cli/index.ts") && OF_COMMANDS.test(slashed(id)) && !QUICK.test(id)),
  output: {
    dir: "dist/tools/cli",
    entryFileNames: "kvraft.cjs",
    format: "cjs",
    codeSplitting: false,
    // Keeps names readable in stack traces.
    minify: { compress: false, mangle: false, codegen: { removeWhitespace: true } },
    postFooter: licensesOf,
  },
});

/** The parts of prom-client that a node uses. Its index also loads a push gateway client, node:cluster and OpenTelemetry. */
const PROM_CLIENT = ["Counter", "Gauge", "Histogram", "Registry"]
  .map((name) => `export { default as ${name} } from "prom-client/lib/${name.toLowerCase()}.js";`)
  .join("\n");

/** p-retry reads the real clock, which a simulation forbids, for its maxRetryTime option. That option is never set. */
const withoutClock = rewrite("without-clock", (code) => code.replaceAll("performance.now()", "0"));

const VENDOR_PLUGINS: Readonly<Record<string, Plugin[]>> = {
  "p-retry": [withoutClock],
  "prom-client": [
    // A `require` would throw in an application that esbuild has bundled as an ES module.
    esmExternalRequirePlugin({ external: ["util"] }),
    rewrite("prom-client-parts", (code, path) => (path.endsWith("/prom-client/index.js") ? PROM_CLIENT : code)),
  ],
};

/** Makes a library one ES module with its licence. */
function vendored(specifier: string): InputOptions & { output: OutputOptions } {
  return {
    input: specifier,
    platform: specifier === "prom-client" ? "neutral" : "node",
    logLevel: "silent",
    resolve: { mainFields: ["module", "main"] },
    plugins: VENDOR_PLUGINS[specifier] ?? [],
    output: { file: vendorFile(specifier), format: "esm", paths: { util: "node:util" }, postFooter: licensesOf },
  };
}

/** Writes the declarations for `require`. They re-export those of the ES modules, so that each class has one type too. */
const requireTypes: Plugin = {
  name: "require-types",
  generateBundle(_options, bundle) {
    for (const [name, module] of Object.entries(entryPoints())) {
      const chunk = bundle[`${name}.cjs`];
      const hasDefault = chunk?.type === "chunk" && chunk.exports.includes("default");
      const from = JSON.stringify(posix.relative("dist/bundle/cjs", module));
      const lines = ["*", ...(hasDefault ? ["{ default }"] : [])].map(
        (names) =>
          `// @ts-ignore -- TypeScript's node16 mode cannot require an ES module.\nexport ${names} from ${from};\n`,
      );
      this.emitFile({ type: "asset", fileName: `${name}.d.cts`, source: lines.join("") });
    }
  },
};

/** The layers that most import paths need. Each further chunk would cost a millisecond. */
const SHARED = /\/dist\/(runtime|labrpc|consensus|raft|paxos|service|kvraft|shards|vendor\/(msgpackr|p-retry))[/.]/;

/** Node's modules that are slow to load, and that a store inside an application never uses. */
const LAZY: Readonly<Record<string, readonly string[]>> = {
  "node:http": ["createServer"],
  "node:net": ["connect", "createServer", "isIP"],
  "node:tls": ["checkServerIdentity", "connect", "createSecureContext", "createServer"],
  "node:zlib": ["crc32"],
};

/**
 * Takes Node's modules from `process.getBuiltinModule`, because an `import` also evaluates each of their lazy exports. The functions
 * in `LAZY` load their module at the first call.
 */
const builtins = rewrite("builtins", (code) =>
  code.replaceAll(/^import (?:\{([^}]*)\}|(?:\* as )?(\w+)) from "(node:[\w/]+)";$/gm, (_line, names, whole, id) => {
    if (whole === "process") return "";
    const module = `process.getBuiltinModule("${id}")`;
    if (whole !== undefined) return `const ${whole} = ${module};`;
    const declarations = (names as string).split(",").map((each) => {
      const [name = "", local = name] = each.trim().split(" as ");
      if (LAZY[id]?.includes(name)) return `const ${local} = (...args) => ${module}.${name}(...args);`;
      return `const ${local} = ${module}.${name};`;
    });
    return declarations.join("\n");
  }),
);

function libraryOutput(format: "esm" | "cjs", extension: string): OutputOptions {
  return {
    dir: `dist/bundle/${format}`,
    format,
    entryFileNames: `[name].${extension}`,
    chunkFileNames: `[name]-[hash].${extension}`,
    cleanDir: true,
    codeSplitting: { groups: [{ name: "shared", test: (id) => SHARED.test(slashed(id)) }] },
    // Parsing takes most of an import's time. Names and lines stay, because stack traces show them.
    keepNames: true,
    minify: { compress: true, mangle: { keepNames: true }, codegen: { removeWhitespace: false, asciiOnly: true } },
    comments: { legal: true, annotation: true, jsdoc: false },
  };
}

/**
 * All import paths in one build, whose shared chunks hold each class once. A few chunks load several times faster than hundreds of
 * modules.
 */
const library = {
  input: entryPoints(),
  platform: "node",
  logLevel: "silent",
  plugins: [builtins],
  external: /^(?![./]|\w:[\\/])/,
  output: [
    libraryOutput("esm", "js"),
    // Jest runs `import()` only with a flag.
    {
      ...libraryOutput("cjs", "cjs"),
      exports: "named",
      esModule: true,
      dynamicImportInCjs: false,
      plugins: [requireTypes],
    },
  ],
} satisfies InputOptions & { output: OutputOptions[] };

/** `build.mjs` picks these by name. */
export default {
  inspector: { ...input, output },
  dashboard,
  cli,
  library,
  ...Object.fromEntries(INLINED.map((specifier) => [specifier, vendored(specifier)])),
};
