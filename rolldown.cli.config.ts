import { defineConfig } from "rolldown";

import { licensesOf } from "./rolldown.config.js";

/** Commands for a running cluster. Loading them used to take longer than the cluster took to answer. */
const QUICK = /\b(outside|store|keys|lock|operate|user)(\.js|\.ts)$/;
const OF_COMMANDS = /(^\.|\/cli)\/[\w-]+\.[jt]s$/;

/**
 * Bundles the command line into one file, from which these commands start faster. The others are loaded from the modules beside
 * it. The bundle is CommonJS, because Node 20 takes longer to load an ES module.
 */
export default defineConfig({
  input: "tools/cli/main.ts",
  platform: "node",
  logLevel: "silent",
  resolve: { mainFields: ["module", "main"] },
  external: (id, importer) =>
    id.startsWith("node:") || (importer?.endsWith("/cli/index.ts") === true && OF_COMMANDS.test(id) && !QUICK.test(id)),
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
