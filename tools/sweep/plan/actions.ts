// The format of a user's actions on a simulated run, as in the live demo. An action with its time is an intervention,
// which the plan stores for replay. `seq` numbers the run's events.

import {
  requiredFields,
  InvalidArgumentError,
  mustBe,
  oneOf,
  integer,
  boolean,
  type Check,
} from "../../../runtime/index.js";
import { arrows } from "./faults.js";
import { kinds, links, ms, server, text, type Of } from "./shape.js";

/** The kinds of operation that a user can start by hand. */
const handKind = oneOf(["get", "read", "put", "append", "putIf", "delete"]);

/** `get` returns "" for an absent key, so no operation may write the empty string. */
const someText: Check<string> = (value, field) => {
  const found = text(value, field);
  if (found !== "") return found;
  throw new InvalidArgumentError(`${field} must not be empty; to remove a key, delete it`, field);
};

/**
 * The actions that a user can apply to a running simulation. `forMs` is the duration. Without it, a crash lasts until a
 * `restart`, a cut until a `heal`, and slowness until `byMs` is 0. No action outlasts the plan's chaos phase.
 */
const action = kinds(
  "type",
  {
    // Actions on a message, which is identified by the `seq` of its `sent` event.
    drop: {},
    delay: { byMs: ms },
    duplicate: { byMs: ms },
    // Actions on the cluster, which apply right after the event `seq`.
    crash: { server, power: boolean },
    /** Starts a server that is down. */
    restart: { server },
    cut: { links },
    /** Heals these links, regardless of what cut them. */
    heal: { links },
    /** Adds latency to every message to or from this server, including those of clients. */
    slow: { server, byMs: ms },
    slowLinks: { links, byMs: ms },
    /** Edits the desired members of a plan that has `members`. The leader then takes the steps. */
    addServer: { server },
    removeServer: { server },
    /** One of the plan's clients runs an operation in addition to its planned ones. */
    operation: { client: integer(), kind: handKind, key: text },
  },
  {
    crash: { forMs: ms },
    cut: { forMs: ms },
    slow: { forMs: ms },
    slowLinks: { forMs: ms },
    addServer: { isLearner: boolean },
    operation: { value: someText },
  },
);
export type Action = Of<typeof action>;

/** The actions that target no message, and so can be applied at any moment. */
export type ClusterAction = Exclude<Action, { type: "drop" | "delay" | "duplicate" }>;

/**
 * An action and its time, given as the `seq` of an event of the same run. With `atMs`, an action on the cluster also
 * waits for that simulated time.
 */
export const intervention = requiredFields({ seq: integer(), action }, { atMs: ms });
export type Intervention = Of<typeof intervention>;
export type ClusterIntervention = Intervention & { readonly action: ClusterAction };

/** Validates the constraints that span several fields of an operation. */
export function checkOperation(
  { client, kind, value }: Extract<Action, { type: "operation" }>,
  field: string,
  clients: number,
): void {
  integer(0, clients - 1)(client, `${field}.client`);
  const isWrite = kind === "put" || kind === "append" || kind === "putIf";
  if (isWrite && value === undefined) throw mustBe(`${field}.value`, `the text to ${kind}`, value);
}

export function isClusterAction(one: Intervention): one is ClusterIntervention {
  const { type } = one.action;
  return type !== "drop" && type !== "delay" && type !== "duplicate";
}

/** Describes an action briefly, in the same style as a fault. */
export function describeAction(one: ClusterAction): string {
  switch (one.type) {
    case "crash":
      return `crash of S${one.server}${one.power ? ", power lost" : ""}`;
    case "restart":
      return `restart of S${one.server}`;
    case "cut":
      return `cut ${arrows(one.links)}`;
    case "heal":
      return `heal ${arrows(one.links)}`;
    case "slow":
      return one.byMs === 0 ? `S${one.server} at its usual speed` : `S${one.server} slow by ${one.byMs} ms`;
    case "slowLinks":
      return one.byMs === 0 ? `${arrows(one.links)} at usual speed` : `${arrows(one.links)} slow by ${one.byMs} ms`;
    case "addServer":
      return `add S${one.server}${one.isLearner === true ? " as a learner" : ""}`;
    case "removeServer":
      return `remove S${one.server}`;
    case "operation":
      return `client ${one.client}: ${one.kind} ${one.key}${one.value === undefined ? "" : ` ${one.value}`}`;
  }
}
