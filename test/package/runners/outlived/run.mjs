// Runs the numbered files of this folder under Jest, in order and in one process. The simulations of the first two
// outlive their tests, and are still running after Jest has torn down their globals.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createRequire } from "node:module";

const jest = createRequire(import.meta.url).resolve("jest/bin/jest");

// "soft" is the default of Jest 30, and "on" is announced as the next.
for (const globalsCleanup of ["soft", "on"]) {
  const config = JSON.stringify({
    rootDir: import.meta.dirname,
    testRegex: String.raw`/\d-[\w-]+\.cjs$`,
    testSequencer: "<rootDir>/sequencer.cjs",
    testEnvironmentOptions: { globalsCleanup },
    testTimeout: 3_600_000,
    transform: {},
  });
  // If a simulated service gets a real socket, that would keep Jest from exiting.
  const args = [jest, "--config", config, "--runInBand", "--forceExit", "--json"];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 120_000 });
  console.log(stderr);
  assert.doesNotMatch(stderr, /Maximum call stack|JEST-01|torn down/);
  assert.equal(status, 1);

  const tests = JSON.parse(stdout).testResults.flatMap((file) => file.assertionResults);
  const outcomes = tests.map((test) => /Exceeded timeout/.exec(test.failureMessages.join())?.[0] ?? test.status);
  assert.deepEqual(outcomes, ["Exceeded timeout", "Exceeded timeout", "passed", "passed", "passed"]);
}
console.log("both tests have timed out, and the later file has passed");
