import { defineConfig } from "vitest/config";

/** The inspector's page in a real browser, which is not on every machine: `npm run test:inspector`. */
export default defineConfig({
  test: {
    include: ["test/tools/inspector/*.browser.ts"],
    pool: "forks",
    // Chromium paints on all cores.
    maxWorkers: 1,
    testTimeout: 60_000,
    hookTimeout: 60_000,
  },
});
