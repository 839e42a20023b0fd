// Runs the manual's restore procedures as printed. The nodes, the restore and tar are real. docker and kubectl are
// models that know only the printed commands.
import assert from "node:assert/strict";
import { copyFileSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { run } from "./processes.mjs";

const manual = readFileSync(new URL("../../docs/operate/deploy.md", import.meta.url), "utf8");

/** Shell functions that run a container's command with the volume of that container, which lies below $ROOTS. */
const CONTAINERS = `
  in_container() { local root=$ROOTS/$1; shift; "\${@/#\\//$root/}"; }
  docker() { [ "\${*:1:5}" = "compose run --rm -T --entrypoint" ] && in_container "$7" "$6" "\${@:8}"; }
  kubectl() { [ "$1 $2 $4" = "exec -i --" ] && in_container "$3.kvraft" "\${@:5}"; }`;

const STOPS = ["docker compose down", "kubectl scale statefulset/kvraft --replicas=0"];
const WAITS = [
  "kubectl wait --for=delete pod --selector app.kubernetes.io/name=kvraft --timeout=2m",
  "kubectl rollout status statefulset/kvraft",
];
const CHECKS = ["docker compose exec kvraft-1 kvraft verify", "kubectl exec kvraft-0 -- kvraft verify"];
const STARTS = ["docker compose up --detach --wait", "kubectl apply -f kvraft.yaml"];

/**
 * Backs up the running `nodes`, and restores them by the section `heading`. `start(index, settings)` starts a node
 * again with further variables, and replaces it in `nodes`.
 */
export async function restores(heading, { nodes, start, machines, scratch }) {
  const section = manual.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`));
  const [copy, restart] = Array.from(section.matchAll(/^```bash\n([^]*?)^```$/gm), ([, block]) => block);
  const [, variable, value] = /`(KVRAFT_\w+): (\S+)`/.exec(section);
  const folder = mkdtempSync(join(scratch, "operator-"));
  const kvraft = (node, ...args) => run(["kvraft", ...args, "--timeout", "60s"], node.env);

  await kvraft(nodes[0], "put", "restored", "from the backup");
  await kvraft(nodes[0], "backup", join(folder, "kv.backup"));
  await kvraft(nodes[0], "put", "restored", "too late");

  let script = copy;
  for (const [address] of copy.matchAll(/(?<==)[\w.-]+:7001/g)) {
    script = script.replace(address, await machines.addressOf(address));
  }
  const paste = (cwd) => run(["bash", "-c", `${CONTAINERS}\ncd "${cwd}"\n${script}`], { ROOTS: scratch });
  assert.match(await paste(folder), /^copied$/m);

  const commands = restart.trim().split(/ &&\s+/);
  assert.ok(CHECKS.includes(commands.pop()), "the procedure ends with a check");
  for (const command of commands) {
    if (STOPS.includes(command)) {
      await Promise.all(nodes.map((node) => node.stop()));
    } else if (STARTS.includes(command)) {
      for (const index of nodes.keys()) await start(index, { [variable]: value });
    } else {
      assert.ok(WAITS.includes(command), `the model lacks: ${command}`);
    }
  }
  for (const node of nodes) await node.passes("/readyz");
  for (const node of nodes) assert.match(await kvraft(node, "get", "restored"), /from the backup/);
  await kvraft(nodes[0], "verify");

  // A second paste must leave the running nodes alone, also from a folder in which the restore itself succeeds.
  await kvraft(nodes[0], "put", "restored", "written since");
  const another = mkdtempSync(join(scratch, "operator-"));
  copyFileSync(join(folder, "kv.backup"), join(another, "kv.backup"));
  await assert.rejects(paste(folder));
  await assert.rejects(paste(another), /File exists/);
  await kvraft(nodes[0], "verify");
  for (const node of nodes) assert.match(await kvraft(node, "get", "restored"), /written since/);
}
