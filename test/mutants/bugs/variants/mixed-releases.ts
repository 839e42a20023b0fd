import type { Mutant } from "../../mutant.js";

/** Bugs that show only beside the latest release. */
export const mixedReleaseMutants: readonly Mutant[] = [
  {
    name: "welcome-drops-unused-field",
    bug: "the welcome message loses an unused field, so the latest release misreads the later ones",
    edits: [
      ["transport/handshake.ts", "[proof, [], advertised,", "[proof, advertised,"],
      [
        "transport/handshake.ts",
        "advertised: 2, maxFrameBytes: 3, idleMs: 4, bootId: 5 }",
        "advertised: 1, maxFrameBytes: 2, idleMs: 3, bootId: 4 }",
      ],
    ],
    scripts: ["test/releases/rsm-client.release.ts"],
  },
  {
    name: "etcd-id-changes-in-upgrade",
    bug: "an upgraded node misses the mark in the latest release's identity, and reports another cluster id to etcd's clients",
    edits: [["server/protocol/instance.ts", 'FOUNDING_SUFFIX = "n"', 'FOUNDING_SUFFIX = "x"']],
    scripts: ["test/releases/etcd-cluster-id.release.ts"],
  },
  {
    name: "log-end-in-new-layout",
    bug: "node.json has the ends of the logs in a layout that the latest release distrusts, so that release opens a cut log",
    edits: [
      ["server/node/identity/identity-file.ts", '{2}"ends": \\{', '{2}"ends":\\{'],
      ["server/node/identity/identity-file.ts", '`  "ends": ${', '`  "ends":${'],
    ],
    scripts: ["test/releases/log-end.release.ts"],
  },
];
