import type { Mutant } from "../mutant.js";

/** Bugs in the logins and permissions of etcd's API. */
export const etcdAccessMutants: readonly Mutant[] = [
  {
    name: "token-outlives-its-secret",
    bug: "a token stays valid after its user has got a new secret",
    edits: [["etcd/auth-tokens.ts", 'verifier ?? ""', 'verifier?.slice(0, 0) ?? ""']],
    scripts: ["test/etcd/auth.test.ts"],
  },
  {
    name: "any-user-saves-a-snapshot",
    bug: "a user without the operator role gets all keys through Maintenance.Snapshot",
    edits: [
      [
        "etcd/snapshot-service.ts",
        `call.rights.operate("take a snapshot in etcd's format", () => this.#open())`,
        "this.#open()",
      ],
    ],
    scripts: ["test/security/walks/audit-walk.test.ts"],
  },
  {
    name: "client-secret-logs-in-as-root",
    bug: "the client secret is accepted as the password of root",
    edits: [
      [
        "etcd/auth.ts",
        "passwords.isNodeSecret(password)",
        "(passwords.isNodeSecret(password) || passwords.isClientSecret(password))",
      ],
    ],
    scripts: ["test/etcd/auth.test.ts"],
  },
  {
    name: "etcd-without-certificate",
    bug: "a caller without a certificate is the default user of a cluster with TLS",
    edits: [["etcd/auth.ts", "host.needsCertificate && certificate === undefined", "false"]],
    scripts: ["test/etcd/auth.test.ts"],
  },
  {
    name: "etcd-trusts-stale-users",
    bug: "the etcd port authorizes callers against an outdated list of users",
    edits: [["etcd/confirmation.ts", "if (!this.#users.isCurrent())", "if (!this.#users.isCurrent() && false)"]],
    scripts: ["test/etcd/auth.test.ts"],
  },
  {
    name: "etcd-reads-past-confirmation",
    bug: "a serializable read returns keys that are newer than the last confirmed rights",
    edits: [["etcd/confirmed-calls.ts", "revision <= confirmation.revision ||", "revision >= 0 ||"]],
    scripts: ["test/security/outage.test.ts"],
  },
  {
    name: "etcd-watch-under-stale-users",
    bug: "a watch delivers events while its node cannot confirm the users",
    edits: [
      ["etcd/watch/stream.ts", "if (waiting === undefined) return false;", "if (waiting !== null) return false;"],
    ],
    scripts: ["test/etcd/watch/semantics.test.ts"],
  },
  {
    name: "removed-user-becomes-default",
    bug: "the certificate of a removed user gets the rights of the default user",
    edits: [
      ["server/system-group/users.ts", "return this.#removed.has(name);", "return this.#removed.has(name) && false;"],
    ],
    scripts: ["test/security/removal.test.ts"],
  },
  {
    name: "open-range-leaves-its-prefix",
    bug: "a range to the end of the store passes for one within a prefix",
    edits: [["etcd/rights.ts", 'rangeEnd !== "\\0" && ', ""]],
    scripts: ["test/etcd/auth.test.ts"],
  },
  {
    name: "lease-checked-on-stale-replica",
    bug: "a replica that has not applied a lease's keys lets any user revoke it",
    edits: [["etcd/rights.ts", "await this.#replica.linearize();", "await Promise.resolve();"]],
    scripts: ["test/etcd/auth.test.ts"],
  },
  {
    name: "etcd-compare-needs-no-right",
    bug: "a user learns the value of any key through comparisons",
    edits: [["etcd/kv.ts", "[...compares, ...ranges", "[...compares.slice(0, 0), ...ranges"]],
    scripts: ["test/etcd/kv.test.ts"],
  },
  {
    name: "etcd-lists-foreign-leases",
    bug: "a user learns the ids of other users' leases",
    edits: [["etcd/leases.ts", "owner === user", "owner !== undefined"]],
    scripts: ["test/etcd/leases.test.ts"],
  },
  {
    name: "etcd-watch-outlives-right",
    bug: "a watch keeps sending after its user has lost the right to read",
    edits: [
      [
        "etcd/watch/stream.ts",
        "if (cancelReason === undefined) return response;",
        'if (cancelReason !== "") return response;',
      ],
    ],
    scripts: ["test/etcd/watch/semantics.test.ts"],
  },
  {
    name: "etcd-trusts-any-certificate",
    bug: "a certificate of another authority identifies its holder",
    edits: [
      [
        "etcd/wire/listener.ts",
        "if (refusal === null) {\n        connection.chain",
        "if (chain.length > 0) {\n        connection.chain",
      ],
    ],
    scripts: ["test/etcd/wire/tls.test.ts"],
  },
  {
    name: "etcd-serves-web-pages",
    bug: "a web page of another site can write keys through the JSON gateway",
    edits: [["etcd/wire/router.ts", "headers.origin !== undefined", 'headers.origin === ""']],
    scripts: ["test/etcd/wire/gateway.test.ts"],
  },
];
