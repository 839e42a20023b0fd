import type { ClientEnd } from "../../labrpc/internal.js";
import { checkOptions, endsArgument, runtimeArgument, withArguments } from "../../runtime/index.js";
import type { ClientOptions } from "../../service/internal.js";
import { KV_SERVICE } from "../service-name.js";
import { checkSurplus } from "../surplus-arguments.js";
import { Known } from "./arguments.js";
import { KVClerk } from "./clerk.js";
import type { Clerk } from "./contract.js";
import { ClerkCore, type ClerkParts } from "./core.js";

/** The options of a `Clerk`, the client of the key/value store. */
export type ClerkOptions = Pick<ClientOptions, "runtime" | "maxBytes" | "onWaiting">;

/**
 * Creates a Clerk on RPC endpoints that the caller supplies, as the labs and simulations do. An application gets its
 * Clerk from `kvraft/server` instead: `openStore` runs a store in its own process, and `connect` reaches a cluster.
 *
 * `servers` may be in any order. The clerk sends nothing before its first call.
 */
export function makeClerk(servers: readonly ClientEnd[], options: ClerkOptions): Clerk;
export function makeClerk(servers: readonly ClientEnd[], options: ClerkOptions, ...surplus: unknown[]): Clerk {
  // `endsArgument` and `runtimeArgument` check the two arguments. If one is invalid and makes the function below fail,
  // `withArguments` throws an error that shows the correct call.
  const checkedArguments = { servers: endsArgument(servers), runtime: runtimeArgument(options?.runtime) };
  return withArguments("makeClerk(servers, { runtime })", checkedArguments, () => {
    checkSurplus("makeClerk", surplus);
    checkOptions("makeClerk", options, Known.clerk);
    return makeCore({ ...options, name: KV_SERVICE, servers }).clerk;
  });
}

/**
 * Creates a Clerk, and returns its core, through which this package can add interceptors before it hands out `clerk`.
 */
export function makeCore(options: ClientOptions, parts?: ClerkParts): ClerkCore {
  return new ClerkCore((core, caller) => new KVClerk(core, caller), options, parts);
}
