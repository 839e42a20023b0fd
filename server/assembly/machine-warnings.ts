// Warns at a node's start of mistakes with custom state machines that would otherwise show much later. It refuses
// nothing, because each of them can work.

import { emitWarning, hasMethod, Internal } from "../../runtime/index.js";
import type { Group } from "../group/group.js";
import type { NodeParts } from "../parts/node-parts.js";

/** For each state machine object of this process, the key of the first start that may have changed it. */
const firstStarts = new WeakMap<object, object>();

/** Call it for each group once it has started. */
export function warnOfMachine(
  node: Pick<NodeParts, "options" | "runtime">,
  group: Group,
  takesSnapshots: boolean,
): void {
  const { logger, stateMachines } = node.options;
  const machine = stateMachines?.[group.name];
  if (machine === undefined) return;
  const warn = (problem: string): void => {
    const message = `stateMachines.${group.name} ${problem}`;
    if (logger === undefined) (node.runtime.warn ?? emitWarning)(message);
    else logger.warn({ group: group.name }, message);
  };

  const missing = ["snapshot", "restore"].filter((method) => !hasMethod(machine, method));
  if (takesSnapshots && missing.length > 0) {
    const methods = missing.map((method) => `${method}()`).join(" and ");
    const when = missing.includes("snapshot")
      ? "once its log is large enough for a snapshot"
      : "when a node restarts or catches up from a snapshot";
    warn(`lacks ${methods}, so the group stops ${when}; implement ${methods}`);
  }

  if (!firstStarts.has(machine)) return void firstStarts.set(machine, node.options);
  warn(
    "is an object that this process has already started, so it may apply commands twice; create a new object for each start and each group",
  );
}

/** Call it after a start has failed. The state machines to which it has applied no command count as new again. */
export function releaseMachines(node: Pick<NodeParts, "options">, groups: Iterable<Group>): void {
  for (const { stateMachine, service } of groups) {
    if (stateMachine === undefined || firstStarts.get(stateMachine) !== node.options) continue;
    // A restored snapshot does no harm, because the next start restores it again.
    if (service[Internal.newCommands] === 0) firstStarts.delete(stateMachine);
  }
}
