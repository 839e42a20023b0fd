// Usage: node .ci/timeout.mjs SECONDS PROGRAM ARGUMENT...
// Like the program `timeout`, but the time in which the command waits for a core does not count.
import { spawn } from "node:child_process";

import { setRunTimeout } from "../dist/tools/timeout/index.js";

const [seconds, ...command] = process.argv.slice(2);
// With 0, the program has no limit of its own. It only gives the command a process group, which it ends at SIGALRM.
const child = spawn("timeout", ["0", ...command], { stdio: "inherit" });
for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"]) process.on(signal, () => child.kill(signal));
child.on("exit", (code) => process.exit(code ?? 1));

function expire() {
  console.error(`${command[0]} has not ended after ${seconds} s; look for a hang`);
  child.kill("SIGALRM");
}
setRunTimeout(expire, Number(seconds) * 1000, child.pid);
