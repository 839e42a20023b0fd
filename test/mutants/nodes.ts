import type { Mutant } from "./mutant.js";

const ADMISSION = "server/identity/admission.ts";
const IDENTITY = "server/identity/identity.ts";
const GROUP = "server/group/group.ts";
const admission = ["test/server/admission.test.ts"];
const note = "the sweep of the mutants runs servers alone, without what a node has around them";

/** Bugs in admission, and in a node's supervision of its groups. */
export const nodeMutants: readonly Mutant[] = [
  {
    name: "gate-lets-strangers-in",
    bug: "a node accepts Raft messages from a peer whose incarnation has changed",
    edits: [
      [
        ADMISSION,
        "if (!isAdmitted || !(isProven || (incarnationsMatch && joinedAt === null))) {",
        "if (!isAdmitted) {",
      ],
    ],
    scripts: admission,
    note,
  },
  {
    name: "absent-at-once",
    bug: "an empty node counts a peer as absent before that peer could have connected",
    edits: [[ADMISSION, " && clock.now() >= absentFrom) absent++;", ") absent++;"]],
    scripts: admission,
    note,
  },
  {
    name: "refusal-not-stored",
    bug: "a node that was refused for lost data forgets that at its next start",
    edits: [
      [
        IDENTITY,
        "return this.#change(() => this.#save({ ...this.#content, witness, outsider }));",
        "return Promise.resolve();",
      ],
    ],
    scripts: ["test/server/simulated/admission.test.ts"],
    note,
  },
  {
    name: "met-before-it-is-stored",
    bug: "a node tells a peer that it is known before that is durable",
    edits: [
      [
        IDENTITY,
        "      await this.#save({ ...this.#content, peers:",
        "      void this.#save({ ...this.#content, peers:",
      ],
    ],
    scripts: admission,
    note,
  },
  {
    name: "nothing-forwarded",
    bug: "a node redirects a client to a leader that the client cannot reach, instead of forwarding the request",
    edits: [
      [
        "server/peers/forward.ts",
        "return (await leader?.call<Reply>(`${name}.${method}`, args)) ?? reply;",
        "return reply;",
      ],
    ],
    scripts: ["test/server/simulated/groups.test.ts"],
    note,
  },
  {
    name: "learned-address-trusted",
    bug: "a client calls an advertised address without proof that it leads to the same cluster",
    edits: [["server/client/link.ts", "this.isTrusted = isSeed;", "this.isTrusted = isSeed || true;"]],
    scripts: ["test/server/simulated/one-address.test.ts"],
    note,
  },
  {
    name: "forwarded-user-unchecked",
    bug: "a node accepts a forwarded user whose role or secret has changed",
    edits: [
      [
        "transport/auth-policy.ts",
        'if (name === "") return { role, name };',
        'if (name !== "-") return { role, name };',
      ],
    ],
    scripts: ["test/security/forwarding.test.ts"],
    note,
  },
  {
    name: "hanging-disk-leads",
    bug: "a leader whose disk hangs goes on leading",
    edits: [["server/group/disk-watch.ts", "if (idlePolls * POLL_INTERVAL_MS > ", "if (idlePolls < -"]],
    scripts: ["test/stories/elections.test.ts"],
    note,
  },
  {
    name: "full-disk-leads",
    bug: "a leader whose disk is full goes on leading until its writes have waited for too long",
    edits: [[GROUP, '        if (health.state === "full") group?.resignation.giveWay();\n', ""]],
    scripts: ["test/stories/disk.test.ts"],
    note,
  },
];
