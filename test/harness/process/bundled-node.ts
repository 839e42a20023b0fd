// `kvraft serve` loads several hundred modules, which takes most of the CPU time of a short-lived node. Tests that start hundreds
// of nodes therefore run the same compiled code from a bundle.
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const PACKAGE = /^(?![./]|\w:[\\/])/;

/** The directory of the bundle of today's sources. */
export const CURRENT_BUNDLE = fileURLToPath(new URL("../../../build/bundled-node", import.meta.url));

/** Returns the script that `bundleNode` writes into `directory`. It takes the arguments of the `kvraft` command. */
export const bundledNodeIn = (directory: string): string => join(directory, "kvraft.mjs");

/** Bundles the compiled command `main` into `directory`, and returns the script that runs it. Its packages must be found from there. */
export async function bundleNode(main: string, directory: string): Promise<string> {
  const { rolldown } = await import("rolldown");
  // Each module keeps its own URL, from which it finds its workers and data files.
  const keepUrls = {
    name: "keep-urls",
    transform: {
      filter: { code: "import.meta.url" },
      handler: (code: string, path: string) => code.replaceAll("import.meta.url", JSON.stringify(pathToFileURL(path))),
    },
  };
  await using build = await rolldown({
    input: main,
    platform: "node",
    external: PACKAGE,
    plugins: [keepUrls],
    logLevel: "silent",
  });
  await build.write({ dir: directory, entryFileNames: "main.mjs", chunkFileNames: "[name]-[hash].mjs" });
  // The command runs only if process.argv names it as the main script.
  const script = bundledNodeIn(directory);
  writeFileSync(script, `process.argv[1] = ${JSON.stringify(main)};\nawait import("./main.mjs");\n`);
  // Node writes its compile cache at a normal exit, which a node that is killed never has.
  execFileSync(process.execPath, [script, "serve", "--help"]);
  return script;
}
