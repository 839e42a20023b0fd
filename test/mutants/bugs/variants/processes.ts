import type { Mutant } from "../../mutant.js";

/** Bugs that show only in a real process of the built package. */
export const processMutants: readonly Mutant[] = [
  {
    name: "stop-cuts-slow-disk-short",
    bug: "after SIGTERM, a node gives up on a slow disk although most of its `closeTimeout` is left",
    edits: [["tools/cli/cluster/serve.ts", "diskTimeoutMs: closeTimeoutMs + DISK_MS", "diskTimeoutMs: DISK_MS"]],
    scripts: ["test/system/slow-stop.test.ts"],
  },
  {
    name: "closed-pipe-is-an-error",
    bug: "a command reports an error if its reader closes the pipe, as `head` does",
    edits: [["tools/cli/output.ts", 'code === "EPIPE" || code === "EOF"', 'code === "EOF"']],
    scripts: ["test/system/processes.test.ts"],
  },
  {
    name: "command-replaces-store-limits",
    bug: "a command that opens a shared store replaces the application's limits with its own",
    edits: [["server/embedded/shared/owner.ts", "if (isCommand) keepLimits(server);", ""]],
    scripts: ["test/system/data-dir-flag.test.ts"],
  },
];
