import type { Mutant } from "../../mutant.js";

/** Bugs that the stories on every kind of Clerk must catch. Most show with only some kinds. */
export const clerkKindMutants: readonly Mutant[] = [
  {
    name: "store-lends-its-bytes",
    bug: "a read of an `openStore` returns the bytes that the store holds",
    edits: [
      [
        "server/embedded/local-reads.ts",
        "return hasBytes(result) ? (decode(encode(result)) as QueryResult) : result;",
        "return result;",
      ],
    ],
    scripts: ["test/kvraft/contract/bytes.test.ts"],
  },
  {
    name: "replies-share-a-slab",
    bug: "the short values of a reply share one buffer, so a caller that detaches one empties the others",
    edits: [["runtime/encoding/decode.ts", "  isPooling = false;\n  return", "  isPooling = true;\n  return"]],
    scripts: ["test/kvraft/contract/bytes.test.ts"],
  },
  {
    name: "client-loses-default-timeout",
    bug: "the Clerks of `connect` ignore its default timeout",
    edits: [["server/connect.ts", "withDefaultTimeout(this.#clerks.make(), this.#timeoutMs)", "this.#clerks.make()"]],
    scripts: ["test/kvraft/contract/calls.test.ts"],
  },
  {
    name: "store-loses-default-timeout",
    bug: "an `openStore` that is not shared ignores its default timeout",
    edits: [["server/embedded/open-store.ts", "withDefaultTimeout(core.clerk, timeoutMs)", "core.clerk"]],
    scripts: ["test/kvraft/contract/calls.test.ts"],
  },
  {
    name: "shared-store-wraps-methods",
    bug: "a shared store replaces a method with a wrapper that has no name",
    edits: [
      [
        "server/embedded/shared/handle.ts",
        "  // This wraps every method of the clerk.\n",
        '  const { lock } = core.clerk;\n  Reflect.set(core.clerk, "lock", (...args: Parameters<typeof lock>) => refOfCalls.during(lock(...args)));\n',
      ],
    ],
    scripts: ["test/kvraft/contract/calls.test.ts"],
  },
  {
    name: "simulated-stack-lacks-caller",
    bug: "in the simulator, the stack of a timeout or an abort does not lead to the caller",
    edits: [["testing/calls.ts", "return rejectAtCaller(error);", "throw error;"]],
    scripts: ["test/kvraft/contract/calls.test.ts"],
  },
  {
    name: "node-refuses-largest-transaction",
    bug: "a remote client's request is refused if it has more than 65,536 values",
    edits: [["transport/limits/values.ts", "MAX_CLIENT_VALUES = 170_100", "MAX_CLIENT_VALUES = 65_536"]],
    scripts: ["test/kvraft/contract/large-transactions.test.ts"],
  },
  {
    name: "sharded-call-loses-its-folder",
    bug: "a sharded store ignores the folder that a call names, so it grants no lease",
    edits: [["shards/client/call-folder.ts", "route === undefined ? undefined : folderOf(route)", "undefined"]],
    scripts: ["test/kvraft/contract/holders.test.ts"],
  },
];
