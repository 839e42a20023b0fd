// Runs the manual's upgrade procedures for Kubernetes as printed. The nodes are real, and kubectl is a model of the
// StatefulSet controller: with `podManagementPolicy: Parallel` it replaces outdated pods from the highest down, and
// ignores the lower ones.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

import { run } from "./processes.mjs";

const manual = readFileSync(new URL("../../docs/operate/deploy.md", import.meta.url), "utf8");
const printedUnder = (heading) => new RegExp(`^### ${heading}\n[^]*?\`\`\`bash\n([^]*?)\`\`\``, "m").exec(manual)[1];

/** Runs a script, and returns its exit code. Each of its kubectl commands succeeds if `kubectl` resolves with true. */
async function runScript(script, kubectl) {
  const relay = 'kubectl() { echo "$*"; read -r code; return "$code"; }';
  const shell = spawn("bash", ["-c", `${relay}\n${script}`], { stdio: ["pipe", "pipe", "inherit"], timeout: 300_000 });
  const exited = once(shell, "exit");
  try {
    for await (const line of createInterface(shell.stdout)) shell.stdin.write((await kubectl(line)) ? "0\n" : "1\n");
    return (await exited)[0];
  } finally {
    shell.kill();
  }
}

/** `pods` are running, and `start(ordinal)` starts another in place of one. */
export async function upgrades(pods, start) {
  const down = new Set();
  let outdated = new Set();
  let replaced = [];
  let strategy = "RollingUpdate";

  const replace = async (ordinal) => {
    const others = [...down].filter((each) => each !== ordinal);
    assert.deepEqual(others, [], `pod ${ordinal} is stopped while another is down`);
    await pods[ordinal].stop();
    pods[ordinal] = await start(ordinal);
    await pods[ordinal].passes("/readyz");
    down.delete(ordinal);
    outdated.delete(ordinal);
    replaced.push(ordinal);
  };

  const kubectl = async (line) => {
    const [, command] = /^exec service\/kvraft-client -- (.*)$/.exec(line) ?? [];
    if (command !== undefined) {
      const { env } = pods.find((_, ordinal) => !down.has(ordinal));
      return run(command.split(" "), env).then(
        () => true,
        () => false,
      );
    }
    if (line === "rollout status statefulset/kvraft") return outdated.size === 0;
    const [, patch] = /^patch statefulset\/kvraft --type merge -p (.*)$/.exec(line) ?? [];
    const [, deleted] = /^delete pod kvraft-(\d)$/.exec(line) ?? [];
    if (line === "apply -f kvraft.yaml") outdated = new Set(pods.keys());
    else if (patch !== undefined) strategy = JSON.parse(patch).spec.updateStrategy.type;
    else if (deleted !== undefined) await replace(Number(deleted));
    else assert.fail(`the model lacks: kubectl ${line}`);
    if (strategy === "RollingUpdate") for (const ordinal of [...outdated].toReversed()) await replace(ordinal);
    return true;
  };

  const checked = printedUnder("Upgrade");
  const [functions] = /^[^]*^}\n/m.exec(checked);
  // An election may still be under way.
  assert.equal(await runScript(`${functions}until all_can_stop; do sleep 1; done\n${checked}`, kubectl), 0);
  assert.deepEqual(replaced, [2, 1, 0]);

  replaced = [];
  await pods[0].stop();
  down.add(0);
  assert.equal(await runScript(checked, kubectl), 1);
  assert.deepEqual([replaced, outdated.size], [[], 0]);
  assert.equal(await runScript(functions + printedUnder("Upgrade with a sick pod"), kubectl), 0);
  assert.deepEqual([replaced, strategy], [[0, 2, 1], "RollingUpdate"]);
}
