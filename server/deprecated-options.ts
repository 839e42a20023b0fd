// Node options and names that "kvraft/server" had in 0.1.0 (format 1). docs/reference/deprecated.md lists their
// replacements.

import type { Rsm } from "../kvraft/internal.js";
import type { Service } from "../labrpc/internal.js";
import { KvraftError } from "../runtime/index.js";
import type { OnePieceStateMachine } from "../service/internal.js";
import type { Offering } from "./protocol/group-routes.js";

/* eslint-disable typescript/no-explicit-any -- each group has its own types, which only its user knows */
export type AnyOnePieceMachine = OnePieceStateMachine<any, any>;
type MakeService = (rsm: Rsm<any, any>) => Service;
/* eslint-enable typescript/no-explicit-any */

/**
 * The deprecated state machine interface, whose snapshot is one array, for use in a union with the current one. `apply`
 * and `restore` have no call signatures, because TypeScript infers the parameter types of an object literal's methods
 * only if one member of the union declares them.
 */
export interface OpaqueOnePieceMachine {
  readonly apply: CallableFunction;
  snapshot(): Uint8Array;
  readonly restore: CallableFunction;
}

export interface DeprecatedNodeOptions {
  /**
   * Replaces `maxRaftState` for the named groups.
   * @deprecated Use `groupSettings: { name: { maxRaftState } }`, or `maxRaftState` for key/value groups.
   */
  readonly maxRaftStates?: Readonly<Record<string, number>>;
  /**
   * Makes an RPC service for each named group of `stateMachines`. Every client that may connect can call it.
   * @deprecated Use `groupSettings: { name: { isOpen: true } }` and `client.rsm` of `connect`.
   */
  readonly services?: Readonly<Record<string, MakeService>>;
}

/**
 * Registers the custom RPC services of the deprecated option `services`, for peers and clients. Skips key/value groups.
 */
export function addServices(
  { services = {} }: DeprecatedNodeOptions,
  groups: ReadonlyMap<string, Offering & { readonly own: object | null }>,
  rsmOf: (group: string) => Rsm<unknown, unknown>,
): void {
  for (const [name, makeService] of Object.entries(services)) {
    const group = groups.get(name);
    if (group === undefined || group.own === null) continue;
    const service = makeService(rsmOf(name));
    for (const server of Object.values(group.servers)) server.addService(service);
  }
}

/**
 * @deprecated Nothing throws it: `submit` throws the same error classes on every node. Test `code` and `maybeApplied`
 * of `KvraftError` instead.
 */
export class ForwardedError extends KvraftError {
  static override kvraftName = "ForwardedError";

  constructor(code: string, message: string, maybeApplied: boolean) {
    super(code, message);
    this.maybeApplied = maybeApplied;
  }
}
