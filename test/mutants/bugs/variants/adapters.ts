import type { Mutant } from "../../mutant.js";

/** Bugs that the adapters have had. */
export const adapterMutants: readonly Mutant[] = [
  {
    name: "rate-limit-blocks-forever",
    bug: "a counter that was written without a TTL blocks its caller forever",
    edits: [
      [
        "adapters/express-rate-limit.ts",
        "await keys.use((clerk) => clerk.touch(entry.key, this.#windowMs, keys.limits));",
        "",
      ],
    ],
    scripts: ["test/adapters/adapters.test.ts"],
  },
  {
    name: "rate-limit-refund-rejects",
    bug: "a refund rejects in an outage, which ends a server with an older express-rate-limit",
    edits: [["adapters/express-rate-limit.ts", "if (!onlyWarns) throw error;", "throw error;"]],
    scripts: ["test/adapters/adapters.test.ts"],
  },
  {
    name: "adapter-accepts-nested-prefix",
    bug: 'an adapter accepts the prefix "app/login:", whose keys one under "app/" clears',
    edits: [["adapters/prefixed-keys.ts", 'if (prefix.includes("/") && prefix.endsWith(":")) {', "if (false) {"]],
    scripts: ["test/adapters/adapters.test.ts"],
  },
  {
    name: "unstorage-misses-removals",
    bug: "the watch of unstorage misses the items that were removed during a gap",
    edits: [
      [
        "adapters/item-watch.ts",
        'for (const name of before.keys()) if (!now.has(name)) void this.#report("remove", name);',
        "",
      ],
    ],
    scripts: ["test/adapters/adapters.test.ts"],
  },
  {
    name: "keyv-counts-any-listener",
    bug: "a program's listener on the store counts as a second Keyv",
    edits: [["adapters/keyv.ts", 'this.listeners("error").filter(isOfKeyv).length', 'this.listeners("error").length']],
    scripts: ["test/adapters/adapters.test.ts"],
  },
  {
    name: "shared-read-sees-later-write",
    bug: "a get that waits for a shared read sees a set that was called after it",
    edits: [
      [
        "adapters/shared-reads.ts",
        "    this.#sendForWaiters(name, state);\n    state.replacements++;",
        "    state.replacements++;",
      ],
    ],
    scripts: ["test/adapters/express-load.test.ts"],
  },
];
