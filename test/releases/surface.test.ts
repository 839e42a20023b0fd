import { describe, expect, test } from "vitest";

import { current, latest, type Build, type Damage } from "./build.js";
import { incompatibleDeclarations } from "./declarations.js";
import { surfaceOf } from "./surface.js";

/**
 * Members that the latest release declares but never offered, such as a class's inner state, as "Class.member". They may
 * change. Mark each one `@internal` in the source too, so that the next release needs no entry here.
 */
const INTERNAL_MEMBERS: readonly string[] = ["KvStore.watchers"];

const isInternal = (line: string): boolean =>
  INTERNAL_MEMBERS.some((member) => [".", "(", " "].some((next) => line.startsWith(`type: ${member}${next}`)));

let released: Set<string> | undefined;

/** Returns one line for each part of the latest release's surface that the build has lost or changed. */
async function losses(build: Build): Promise<string[]> {
  released ??= await surfaceOf(latest);
  const surface = await surfaceOf(build);
  const missing = [...released].filter((line) => !surface.has(line));
  return [...missing, ...incompatibleDeclarations(latest, build).filter((line) => !isInternal(line))];
}

test("the current build has the whole public surface of the latest release", async () => {
  expect(await losses(current)).toEqual([]);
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
  ["type: NodeConfig.httpHost is gone", { files: TYPES, from: /\bhttpHost\b/g, to: "webHost" }],
  ["type: connect(options).group is now required", { files: /^server.connect\.d\.ts$/, from: "group?:", to: "group:" }],
  ["type: KvNode.id can now be null", { files: /^server.node\.d\.ts$/, from: "id: number;", to: "id: number | null;" }],
  [
    "type: KvNode.leaderOf requires more arguments",
    { files: /^server.node\.d\.ts$/, from: "leaderOf(group: string", to: "$&, term: number" },
  ],
];

describe("the check reports", () => {
  // One damaged copy serves all these tests. It is a copy of the release, so that later changes cannot outdate the damages.
  let reported: Promise<string[]> | undefined;
  test.each(DAMAGES)("%s", async (line) => {
    reported ??= losses(latest.damaged(...DAMAGES.map(([, damage]) => damage)));
    expect(await reported).toContain(line);
  });
});
