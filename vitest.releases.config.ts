import { fileURLToPath } from "node:url";

import { defineConfig } from "vitest/config";

/** Compatibility with the releases, which are built from the git history: `npm run test:releases`. */
export default defineConfig({
  test: {
    globalSetup: fileURLToPath(new URL("./test/releases/setup.ts", import.meta.url)),
    include: ["test/releases/*.test.ts"],
    pool: "forks",
    // Each test runs a cluster of processes, so more workers would only slow each other down.
    maxWorkers: 2,
    testTimeout: 180_000,
    hookTimeout: 60_000,
  },
});
