import type { Edit, Mutant } from "./mutant.js";

const AUTH = "etcd/auth.ts";
const RIGHTS = "etcd/rights.ts";

const mutant = (name: string, bug: string, edit: Edit, script = "test/etcd/auth.test.ts"): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [script],
  note: "the sweep's clients are honest, and may do everything",
});

/** Bugs in the authentication and permissions of the etcd port. */
export const etcdAuthMutants: readonly Mutant[] = [
  mutant("token-outlives-its-secret", "a token stays valid after its user has got a new secret", [
    "etcd/auth-tokens.ts",
    'verifier ?? ""',
    'verifier?.slice(0, 0) ?? ""',
  ]),
  mutant("client-secret-logs-in-as-root", "the client secret is accepted as the password of root", [
    AUTH,
    "passwords.isNodeSecret(password)",
    "(passwords.isNodeSecret(password) || passwords.isClientSecret(password))",
  ]),
  mutant("etcd-without-certificate", "a caller without a certificate is the default user of a cluster with TLS", [
    AUTH,
    "this.#host.hasTls && certificate === undefined",
    "false",
  ]),
  mutant("etcd-trusts-stale-users", "the etcd port authorizes callers against an outdated list of users", [
    RIGHTS,
    "if (users.isCurrent())",
    "if (users.isCurrent() || true)",
  ]),
  mutant("open-range-leaves-its-prefix", "a range to the end of the store passes for one within a prefix", [
    RIGHTS,
    'rangeEnd !== "\\0" && ',
    "",
  ]),
  mutant("lease-checked-on-stale-replica", "a replica that has not applied a lease's keys lets any user revoke it", [
    RIGHTS,
    "do await this.#replica.linearize();",
    "do await Promise.resolve();",
  ]),
  mutant(
    "attached-to-anothers-lock",
    "a user attaches its key to the lease of a lock that it may not write",
    ["kvraft/server/lease-guard.ts", "checked.has(id) ?", "checked.size >= 0 ?"],
    "test/kvraft/lease-guard.test.ts",
  ),
];
