// Refuses, before a node opens its files, the custom state machines that would later give wrong results or stop their
// group. A start *claims* its objects, because the node replays its log into them, which must happen only once.

import { hasMethod, Internal } from "../../runtime/index.js";
import { ConfigError } from "../config/error.js";
import type { Group } from "./group/group.js";
import type { NodeParts } from "./parts.js";
import { takesSnapshots } from "./start-group.js";

type Node = Pick<NodeParts, "options" | "config">;

/** For each state machine object of this process, the start that may have changed it. */
const claims = new WeakMap<object, Node>();

/** Returns the program's own object, which a `PaxosNode` wraps anew for each start. */
const ownObjectOf = (machine: object): object => (Reflect.get(machine, Internal.wrapped) as object | null) ?? machine;

/** Call it first in a start, and call `releaseMachines` if that start fails. @throws ConfigError */
export function claimMachines(node: Node): void {
  for (const [group, machine] of Object.entries(node.options.stateMachines ?? {})) {
    const field = `stateMachines.${group}`;
    const missing = ["snapshot", "restore"].filter((method) => !hasMethod(machine, method));
    if (missing.length > 0 && takesSnapshots(node, group)) {
      const methods = missing.map((method) => `${method}()`).join(" and ");
      const remedy = `implement ${methods}, or keep the whole log by setting groupSettings.${group}.maxRaftState to -1`;
      throw new ConfigError(field, `${field} lacks ${methods}, so its group would stop at a snapshot; ${remedy}`);
    }

    const own = ownObjectOf(machine);
    if (claims.has(own)) {
      const subject = own === machine ? field : `the state machine of ${group}`;
      const problem = "is an object that this process has already started, so it would apply commands twice";
      throw new ConfigError(field, `${subject} ${problem}; create a new object for each start and each group`);
    }
    claims.set(own, node);
  }
}

/** The state machines to which a failed start has applied no command count as new again. */
export function releaseMachines(node: Node, startedGroups: ReadonlyMap<string, Group>): void {
  for (const [group, machine] of Object.entries(node.options.stateMachines ?? {})) {
    // A restored snapshot does no harm, because the next start restores it again.
    const appliedCommands = startedGroups.get(group)?.service.state.newCommands ?? 0;
    const own = ownObjectOf(machine);
    if (claims.get(own) === node && appliedCommands === 0) claims.delete(own);
  }
}
