// Measures the lab tester's CPU time on an ordinary solution of the MIT 6.824 labs: `npm run bench -- labs [PART...]`.
// The solution saves its whole log for each entry, as the skeleton asks. The time includes compiling and the test
// process.
import { spawnSync } from "node:child_process";

const parts = process.argv.length > 2 ? process.argv.slice(2) : ["3A"];

// The solution is copied, because a run leaves files beside it. POSIX's `times` prints the user and system time of the
// shell, and then that of its children.
const SCRIPT = `
  folder=$(mktemp -d)
  cp examples/minimal/raft.ts examples/minimal/kv.ts "$folder"
  (root=$PWD; cd "$folder" && "$0" "$root/build/installed/kvraft.cjs" lab "$1" >&2)
  status=$?
  rm -r "$folder"
  times
  exit $status`;

for (const part of parts) {
  const { status, stdout, stderr } = spawnSync("sh", ["-c", SCRIPT, process.execPath, part], { encoding: "utf8" });
  if (status !== 0) throw new Error(`the solution has failed ${part}:\n${stderr}`);
  const times = [...stdout.matchAll(/(\d+)m([\d.]+)s/g)];
  const total = times.reduce((sum, [, minutes, seconds]) => sum + Number(minutes) * 60 + Number(seconds), 0);
  console.log(`${part}: ${total.toFixed(1)} s of CPU time`);
}
