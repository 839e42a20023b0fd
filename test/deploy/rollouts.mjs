// Runs the manual's upgrade procedures for Kubernetes as printed. The nodes are real, and kubectl is a model of the
// StatefulSet controller: with `podManagementPolicy: Parallel` it replaces outdated pods from the highest down, and
// ignores the lower ones.
import assert from "node:assert/strict";

import { Containers, printedUnder, runScript } from "./images.mjs";

/** `pods` run the old release. `start(ordinal, variables)` starts a node again, and replaces it in `pods`. */
export async function upgrades(pods, start) {
  const containers = new Containers(pods, start);
  const upgrade = printedUnder("Upgrade");
  const sickPod = printedUnder("Upgrade with a sick pod");
  const [checked, removeHold] = upgrade.scripts;
  const [wayBack] = printedUnder("Back from a bad image").scripts;

  /** What kvraft.yaml says, and what was last applied. */
  let file;
  let applied;
  let outdated = new Set();
  let replaced = [];
  let strategy = "RollingUpdate";
  /** The checks' results while a pod is down. They hold until it is replaced, so a loop runs each check only once. */
  const results = new Map();

  const replace = (ordinals) => {
    results.clear();
    replaced.push(...ordinals);
    for (const ordinal of ordinals) outdated.delete(ordinal);
    return containers.recreate(ordinals, applied.image, applied.settings);
  };

  const rollOut = async () => {
    for (const ordinal of [...pods.keys()].toReversed()) {
      if (outdated.has(ordinal)) await replace([ordinal]);
      if (containers.down.has(ordinal)) return;
    }
  };

  const exec = async (command) => {
    const isOk = results.get(command) ?? (await containers.exec(containers.running[0], command));
    if (containers.down.size > 0) results.set(command, isOk);
    return isOk;
  };

  const kubectl = async (line) => {
    const [, command] = /^exec service\/kvraft-client -- (.*)$/.exec(line) ?? [];
    if (command !== undefined) return exec(command);
    // Without a timeout, this command would wait forever for a bad image.
    if (/^rollout status statefulset\/kvraft --timeout=\w+$/.test(line)) {
      return outdated.size + containers.down.size === 0;
    }
    const [, patch] = /^patch statefulset\/kvraft --type merge -p (.*)$/.exec(line) ?? [];
    if (line === "apply -f kvraft.yaml") {
      applied = file;
      outdated = new Set([...pods.keys()].filter((ordinal) => containers.images[ordinal] !== file.image));
    } else if (line === "rollout restart statefulset/kvraft") {
      outdated = new Set(pods.keys());
    } else if (patch !== undefined) {
      strategy = JSON.parse(patch).spec.updateStrategy.type;
    } else if (line.startsWith("delete pod ")) {
      await replace(line.match(/\d/g).map(Number));
    } else {
      assert.fail(`the model lacks: kubectl ${line}`);
    }
    if (strategy === "RollingUpdate") await rollOut();
    return true;
  };

  /** Runs a script after an edit of kvraft.yaml. Returns its exit code, and the pods that were replaced, in order. */
  const paste = async (script, image, settings = upgrade.variables) => {
    file = { image, settings };
    replaced = [];
    // An election may still be under way.
    const settle = containers.down.size === 0 ? "until all_can_stop; do :; done\n" : "";
    return [await runScript(upgrade.functions + sickPod.functions + settle + script, "kubectl", kubectl), replaced];
  };

  // A bad image stalls the rollout at its first pod.
  assert.deepEqual(await paste(checked, "bad"), [1, [2]]);
  assert.deepEqual(await paste(wayBack, "old"), [0, [2]]);
  await containers.serve("old");

  // A release may also fail after all pods have run it. Only the hold then leaves a way back.
  assert.deepEqual(await paste(checked, "new"), [0, [2, 1, 0]]);
  await containers.serve("new");
  for (const ordinal of [0, 1]) await containers.crash(ordinal);
  assert.deepEqual(await paste("begin_with kvraft-0 kvraft-1", "old"), [0, [0, 1, 2]]);
  await containers.serve("old");

  await containers.crash(0);
  assert.deepEqual(await paste(checked, "new"), [1, []]);
  assert.deepEqual([await paste("begin_with kvraft-0", "bad"), strategy], [[1, [0]], "OnDelete"]);
  assert.deepEqual([await paste("begin_with kvraft-0", "new"), strategy], [[0, [0, 2, 1]], "RollingUpdate"]);

  assert.deepEqual(await paste(removeHold, "new", {}), [0, [2, 1, 0]]);
  await containers.versionRises();
  await containers.serve("new");
}
