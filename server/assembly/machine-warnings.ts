// Warns of mistakes with custom state machines that would otherwise show much later. It refuses
// nothing, because each of them can work.

import { emitWarning, hasMethod, Internal } from "../../runtime/index.js";
import type { Group } from "../group/group.js";
import type { GroupSettings } from "../group/options.js";
import type { NodeParts } from "../parts/node-parts.js";

type Node = Pick<NodeParts, "options" | "runtime">;

/** For each state machine object of this process, the options object of the first start that may have changed it. */
const firstStarts = new WeakMap<object, object>();

/** Returns the program's own object, which a `PaxosNode` wraps anew for each start. */
const ownObjectOf = (machine: object): object => (Reflect.get(machine, Internal.wrapped) as object | null) ?? machine;

function warn({ options: { logger }, runtime }: Node, group: string, message: string): void {
  if (logger === undefined) {
    (runtime.warn ?? emitWarning)(message);
  } else {
    logger.warn({ group }, message);
  }
}

/** Returns a group's settings, with an `isCommand` that warns the first time that it returns a promise. */
export function watchedSettingsOf(node: Node, group: string): GroupSettings {
  const settings = node.options.groupSettings?.[group] ?? {};
  const { isCommand } = settings;
  if (typeof isCommand !== "function") return settings;
  let hasWarned = false;
  const watched = (command: unknown): boolean => {
    const verdict: unknown = isCommand(command);
    if (!(verdict instanceof Promise)) return verdict as boolean;
    // Nothing awaits the promise, and its rejection must not end the process.
    verdict.catch(() => {});
    const problem = "returned a promise, which admits every command; make it synchronous";
    if (!hasWarned) warn(node, group, `groupSettings.${group}.isCommand ${problem}`);
    hasWarned = true;
    return true;
  };
  return { ...settings, isCommand: watched };
}

/** Call it for each group once it has started. */
export function warnOfMachine(node: Node, group: Group, takesSnapshots: boolean): void {
  const machine = node.options.stateMachines?.[group.name];
  if (machine === undefined) return;
  const own = ownObjectOf(machine);
  const subject = own === machine ? `stateMachines.${group.name}` : `the state machine of ${group.name}`;
  const report = (problem: string): void => warn(node, group.name, `${subject} ${problem}`);

  const missing = ["snapshot", "restore"].filter((method) => !hasMethod(machine, method));
  if (takesSnapshots && missing.length > 0) {
    const methods = missing.map((method) => `${method}()`).join(" and ");
    const when = missing.includes("snapshot")
      ? "once its log is large enough for a snapshot"
      : "when a node restarts or catches up from a snapshot";
    report(`lacks ${methods}, so the group stops ${when}; implement ${methods}`);
  }

  if (!firstStarts.has(own)) return void firstStarts.set(own, node.options);
  report(
    "is an object that this process has already started, so it may apply commands twice; create a new object for each start and each group",
  );
}

/** Call it after a start has failed. The state machines to which it has applied no command count as new again. */
export function releaseMachines(node: Pick<NodeParts, "options">, groups: Iterable<Group>): void {
  for (const { stateMachine, service } of groups) {
    if (stateMachine === undefined || firstStarts.get(ownObjectOf(stateMachine)) !== node.options) continue;
    // A restored snapshot does no harm, because the next start restores it again.
    if (service[Internal.newCommands] === 0) firstStarts.delete(ownObjectOf(stateMachine));
  }
}
