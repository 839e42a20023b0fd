// The current build keeps the commands, flags, routes, metrics, error codes and documented names of the latest release.

import { describe, expect, test } from "vitest";

import { current, latest, type Build, type Damage } from "./build.js";
import { surfaceOf } from "./surface.js";

/** The lines that are gone on purpose. The changelog has the upgrade step of each. */
const ANNOUNCED: readonly string[] = [];

let released: Promise<Set<string>> | undefined;

/** Returns one line for each part of the release's surface that the build has lost or changed. */
async function lossesOf(build: Build): Promise<string[]> {
  const lines = await (released ??= surfaceOf(latest, latest));
  const surface = await surfaceOf(build, latest);
  return [...lines].filter((line) => !surface.has(line));
}

test("the current build has the documented surface of the latest release", async () => {
  expect((await lossesOf(current)).toSorted()).toEqual(ANNOUNCED.toSorted());
});

const CODE = /\.c?js$/;
const TYPES = /\.d\.ts$/;

/** Each damage with the line that must report it. */
const DAMAGES: readonly (readonly [string, Damage])[] = [
  [
    "export: function makeClerk of kvraft",
    { files: /^bundle.esm.index\.js$/, from: /^export \{.*\bmakeClerk\b/gm, to: "$& as newClerk" },
  ],
  ["export: type Clerk of kvraft/server", { files: TYPES, from: /\bClerk\b/g, to: "Teller" }],
  ["command: kvraft completion", { files: CODE, from: "completion <shell>", to: "complete <shell>" }],
  ["flag: kvraft list --keys-only", { files: CODE, from: "keysOnly", to: "namesOnly" }],
  ["route: /healthz (text/plain)", { files: CODE, from: '"/healthz"', to: '"/health"' }],
  ["field: /status.uptimeMs", { files: CODE, from: "uptimeMs", to: "runningForMs" }],
  ["metric: kvraft_store_bytes (gauge)", { files: CODE, from: "store_bytes", to: "store_size" }],
  ["error code: STORE_FULL", { files: CODE, from: '"STORE_FULL"', to: '"FULL"' }],
];

describe("the check reports", () => {
  // One damaged copy serves all these tests. It is a copy of the release, so that later changes cannot outdate the
  // damages.
  let reported: Promise<string[]> | undefined;
  test.each(DAMAGES)("%s", async (line) => {
    reported ??= lossesOf(latest.damaged(...DAMAGES.map(([, damage]) => damage)));
    expect(await reported).toContain(line);
  });
});
