import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";

import type { Plugin } from "vitest/config";
import type { Reporter } from "vitest/node";

/**
 * If a worker dies, vitest says neither how nor where. This prints its signal or exit code, and its first unfinished
 * test.
 */
export function workerDeaths(): Plugin {
  return {
    name: "worker-deaths",
    configureVitest({ vitest }) {
      const ends = new Set<string>();
      subscribe("child_process", (message) => {
        const { process: child } = message as { process: ChildProcess };
        child.once("exit", (code, signal) => {
          if (!child.killed) ends.add(signal ?? `exit code ${code}`);
        });
      });
      const reporter: Reporter = {
        onTestRunEnd(modules) {
          if (ends.size === 0) return;
          for (const { relativeModuleId, children } of modules) {
            const [test] = children.allTests("pending");
            if (test) {
              console.error(
                ` FAIL  ${relativeModuleId} > ${test.fullName}\nits worker has ended with ${[...ends].join(" or ")}`,
              );
            }
          }
          ends.clear();
        },
      };
      vitest.config.reporters.push(reporter);
    },
  };
}
