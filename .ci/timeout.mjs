// Usage: node .ci/timeout.mjs SECONDS PROGRAM ARGUMENT...
// Like the program `timeout`, but the time in which the command waits for a core does not count.
import { spawn } from "node:child_process";

import { setRunTimeout } from "../dist/tools/timeout/index.js";

const TIMED_OUT = 124;

const [seconds, program, ...args] = process.argv.slice(2);
// The command gets a process group, so that its children end with it.
const child = spawn(program, args, { stdio: "inherit", detached: true });
const signalGroup = (signal) => process.kill(-child.pid, signal);
for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"]) process.on(signal, () => signalGroup(signal));
child.on("exit", (code) => process.exit(code ?? 1));

function expire() {
  console.error(`${program} has not ended after ${seconds} s; look for a hang`);
  signalGroup("SIGKILL");
  process.exit(TIMED_OUT);
}
setRunTimeout(expire, Number(seconds) * 1000, child.pid);
