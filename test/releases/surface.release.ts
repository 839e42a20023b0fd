import { describe, expect, test } from "vitest";

import { COMPATIBLE_RELEASES, type Release } from "../../tools/launcher/index.js";
import { Build, current, FORMAT_2, RELEASE_0_6, RELEASE_0_7, type Damage } from "./build.js";
import { incompatibleDeclarations } from "./declarations.js";
import { surfaceOf } from "./surface.js";
import { brokenWrappers } from "./wrappers.js";

const surfaces = new Map<string, Set<string>>();

async function cachedSurfaceOf(build: Build): Promise<Set<string>> {
  if (!surfaces.has(build.directory)) surfaces.set(build.directory, await surfaceOf(build));
  return surfaces.get(build.directory)!;
}

/** Returns one line for each part of a release's surface that the build has lost or changed. Nothing is exempt. */
async function losses(release: Release, build: Build): Promise<string[]> {
  const released = await cachedSurfaceOf(Build.of(release));
  const surface = await cachedSurfaceOf(build);
  const missing = [...released].filter((line) => !surface.has(line));
  return [
    ...missing,
    ...incompatibleDeclarations(Build.of(release), build),
    ...brokenWrappers(Build.of(release), build),
  ];
}

/**
 * Since 0.2.0, `connect` also takes addresses, a second argument, or nothing. A function that was written for its one
 * object of options takes none of these, so it cannot have the type `typeof connect`.
 */
const LOST_SINCE_0_2 = [
  "type: a wrapper with inferred parameters for connect of kvraft/server no longer compiles",
  "type: a wrapper that copies its options for connect of kvraft/server no longer compiles",
  "type: a wrapper with declared parameters for connect of kvraft/server no longer compiles",
  "type: a mock for connect of kvraft/server no longer compiles",
];

// The latest release alone is not enough: it may have lost a name, or marked as internal one that an earlier release
// offered.
test.each(COMPATIBLE_RELEASES)("the current build has the whole public surface of $name", async (release) => {
  expect(await losses(release, current)).toEqual(release === FORMAT_2 ? LOST_SINCE_0_2 : []);
});

const CODE = /\.c?js$/;
const TYPES = /\.d\.ts$/;

/** Each damage with the line that must report it. */
const DAMAGES: readonly (readonly [string, Damage])[] = [
  [
    "export: function inspect of kvraft/server",
    { files: /^server.index\.js$/, from: /^export \{ inspect \}.*/gm, to: "" },
  ],
  ["command: kvraft completion", { files: CODE, from: "completion <shell>", to: "complete <shell>" }],
  ["flag: kvraft list --keys-only", { files: /kvraft\.cjs$/, from: "keysOnly", to: "namesOnly" }],
  ["route: /healthz (text/plain)", { files: CODE, from: '"/healthz"', to: '"/health"' }],
  ["field: /status.uptimeMs", { files: CODE, from: "uptimeMs", to: "ageMs" }],
  ["metric: kvraft_store_bytes (gauge)", { files: CODE, from: "store_bytes", to: "store_size" }],
  ["error code: STORE_FULL", { files: CODE, from: '"STORE_FULL"', to: '"FULL"' }],
  ["type: WatchOptions of kvraft/kvraft is gone", { files: TYPES, from: /\bWatchOptions\b/g, to: "WatchSettings" }],
  ["type: KvClient.whyNot is gone", { files: TYPES, from: "whyNot(): string;", to: "" }],
  ["type: KvStore.watchers.tell is gone", { files: /watchers\.d\.ts$/, from: "tell(", to: "notify(" }],
  ["type: NodeConfig.httpHost is gone", { files: TYPES, from: /\bhttpHost\b/g, to: "webHost" }],
  ["type: connect(options).group is now required", { files: /^server.connect\.d\.ts$/, from: "group?:", to: "group:" }],
  ["type: KvNode.id can now be null", { files: /^server.node\.d\.ts$/, from: "id: number;", to: "id: number | null;" }],
  [
    "type: KvNode.leaderOf requires more arguments",
    { files: /^server.node\.d\.ts$/, from: "leaderOf(group: string", to: "$&, term: number" },
  ],
];

describe("the check reports", () => {
  // One damaged copy serves all these tests. It is a copy of the release, so that later changes cannot outdate the
  // damages.
  let reported: Promise<string[]> | undefined;
  test.each(DAMAGES)("%s", async (line) => {
    reported ??= losses(FORMAT_2, Build.of(FORMAT_2).damaged(...DAMAGES.map(([, damage]) => damage)));
    expect(await reported).toContain(line);
  });

  test("the wrappers of openStore that 0.7.0 broke", () => {
    expect(brokenWrappers(Build.of(RELEASE_0_6), Build.of(RELEASE_0_7))).toContain(
      "type: a wrapper with declared parameters for openStore of kvraft/server no longer compiles",
    );
  });
});
