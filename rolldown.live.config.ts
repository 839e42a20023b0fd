import { fileURLToPath } from "node:url";

import { defineConfig } from "rolldown";

import { licensesOf, writePage } from "./rolldown.config.js";

/** The live page that a node serves: one HTML file with its style and its script. */
export default defineConfig({
  input: "tools/dashboard/main.ts",
  platform: "browser",
  logLevel: "silent",
  plugins: [writePage(fileURLToPath(new URL("./tools/dashboard/", import.meta.url)))],
  output: { dir: "dist/server", entryFileNames: "page.js", format: "iife", minify: true, postFooter: licensesOf },
});
