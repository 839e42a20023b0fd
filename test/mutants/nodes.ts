import type { Mutant } from "./mutant.js";

const ADMISSION = "server/admission.ts";
const IDENTITY = "server/identity.ts";
const GROUP = "server/group.ts";
const admission = ["test/server/admission.test.ts"];
const note = "the sweep of the mutants runs servers alone, without what a node has around them";

/** What decides who may vote, and what a node does around its groups. */
export const nodeMutants: readonly Mutant[] = [
  {
    name: "gate-lets-strangers-in",
    bug: "a node takes messages of Raft from one that has other data than it remembers",
    edits: [[ADMISSION, "if (!isAdmitted || !incarnationsMatch) {", "if (!isAdmitted) {"]],
    scripts: admission,
    note,
  },
  {
    name: "absent-at-once",
    bug: "an empty node takes another one for absent before that one could have connected",
    edits: [[ADMISSION, " && clock.now() >= absentFrom) absent++;", ") absent++;"]],
    scripts: admission,
    note,
  },
  {
    name: "refusal-not-stored",
    bug: "a node that was refused for lost data forgets that at its next start",
    edits: [
      [IDENTITY, "return this.#change(() => this.#save({ ...this.#content, witness }));", "return Promise.resolve();"],
    ],
    scripts: ["test/server/simulated/admission.test.ts"],
    note,
  },
  {
    name: "met-before-it-is-stored",
    bug: "a node tells another one that it remembers it before that is durable",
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
    bug: "a node tells a client who leads, which the client cannot reach, in place of asking the leader itself",
    edits: [
      ["server/forward.ts", "return (await leader?.call<Reply>(`${name}.${method}`, args)) ?? reply;", "return reply;"],
    ],
    scripts: ["test/server/simulated/groups.test.ts"],
    note,
  },
  {
    name: "hanging-disk-leads",
    bug: "a leader whose disk hangs goes on leading",
    edits: [["server/disk-watch.ts", "if (idlePolls * POLL_INTERVAL_MS > ", "if (idlePolls < -"]],
    scripts: ["test/stories/elections.test.ts"],
    note,
  },
  {
    name: "full-disk-leads",
    bug: "a leader whose disk is full goes on leading until its writes have waited for too long",
    edits: [[GROUP, '        if (health.state === "full") group?.resign();\n', ""]],
    scripts: ["test/stories/disk.test.ts"],
    note,
  },
];
