// `kvraft serve` loads several hundred modules, which takes most of the CPU time of a short-lived node. Tests that start hundreds
// of nodes therefore run the same compiled code from a bundle, with V8's code cache.
import { execFileSync } from "node:child_process";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const CODE_CACHE = fileURLToPath(new URL("./code-cache.cjs", import.meta.url));

/** The directory of the bundle of today's sources. Each version of Node needs its own code cache. */
export const CURRENT_BUNDLE = fileURLToPath(new URL(`../../../build/bundled-node/${process.version}`, import.meta.url));

/** Returns the script that `bundleNode` writes into `directory`. It takes the arguments of the `kvraft` command. */
export const bundledNodeIn = (directory: string): string => join(directory, "kvraft.cjs");

/** Bundles the compiled command `main` into `directory`. */
export async function bundleNode(main: string, directory: string): Promise<void> {
  const { rolldown } = await import("rolldown");
  // Each module keeps its own URL, from which it finds its workers and data files.
  const keepUrls = {
    name: "keep-urls",
    transform: {
      filter: { code: "import.meta.url" },
      handler: (code: string, path: string) =>
        code
          .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(path)))
          // The command of the first release ends with a top-level await, which CommonJS lacks.
          .replace("await main(process.argv", "void main(process.argv"),
    },
  };
  await using build = await rolldown({
    input: main,
    platform: "node",
    // The main file of jsonc-parser hides its imports from a bundler.
    resolve: { mainFields: ["module", "main"] },
    plugins: [keepUrls],
    logLevel: "silent",
  });
  const { output } = await build.write({
    dir: directory,
    // Only CommonJS can have a complete code cache. It also spares the lazy exports of Node's modules, which `import` evaluates.
    format: "cjs",
    strict: true,
    dynamicImportInCjs: false,
    // V8 compares only the length of a source with its cache, so the names must change with the content.
    entryFileNames: "[name]-[hash].cjs",
    chunkFileNames: "[name]-[hash].cjs",
    comments: false,
    minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
  });
  const chunks = output.map(({ fileName }) => join(directory, fileName));
  execFileSync(process.execPath, [CODE_CACHE, ...chunks]);

  // The command runs only if process.argv names it as the main script. `kvraft cluster` later takes its nodes' script from there.
  const text = `process.argv[1] = ${JSON.stringify(main)};
require(${JSON.stringify(CODE_CACHE)}).load(${JSON.stringify(chunks[0])});
process.argv[1] = __filename;
`;
  const temporary = join(directory, `${process.pid}.tmp`);
  writeFileSync(temporary, text);
  renameSync(temporary, bundledNodeIn(directory));
}
