import type { Mutant } from "../mutant.js";

/** Bugs in the handling of host names. */
export const nameMutants: readonly Mutant[] = [
  {
    name: "lookup-per-attempt",
    bug: "each attempt to connect begins its own DNS lookup, inside the handshake's timeout",
    edits: [
      [
        "transport/dns/resolver.ts",
        "if (isIP(host) !== 0) return undefined;",
        "if (isIP(host) >= 0) return undefined;",
      ],
    ],
    scenario: "nodes",
    sweep: 100,
  },
  {
    name: "address-kept-forever",
    bug: "a name that has resolved is never looked up again, so a changed address is not followed",
    edits: [
      [
        "transport/dns/named-dial.ts",
        "this.#watchedName.refresh();",
        "if (this.#watchedName.addresses().length === 0) this.#watchedName.refresh();",
      ],
    ],
    scenario: "nodes",
    sweep: 100,
  },
];
