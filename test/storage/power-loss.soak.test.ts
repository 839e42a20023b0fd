import { describe, expect, test } from "vitest";

import { FULL } from "../harness/runner/size.js";
import type { BootsOptions } from "./boots.js";
import {
  ackBeforeSync,
  appendAfterTornTail,
  failedSyncRetried,
  noChecksum,
  noDirectorySync,
  noRewriteOfWhatWasRead,
  noSyncOfWhatWasRead,
  renameBeforeSync,
  tailOverwritten,
} from "./bugs.js";
import { catchBug, sizedTests } from "./power-loss.shared.js";

const BUGS: readonly (readonly [name: string, budget: number, options: BootsOptions])[] = [
  ["acknowledged before the sync", 100, { shape: "mixed", wrap: ackBeforeSync }],
  ["no sync of the directory", 100, { shape: "mixed", wrap: noDirectorySync }],
  ["append after the torn tail", 300, { shape: "mixed", wrap: appendAfterTornTail }],
  ["rename before the sync", 300, { shape: "mixed", wrap: renameBeforeSync }],
  ["no checksum", 300, { shape: "mixed", check: noChecksum }],
  ["tail overwritten, not cut off", 2000, { shape: "fixed", wrap: tailOverwritten }],
  ["failed sync tried again", 300, { shape: "mixed", wrap: failedSyncRetried, syncErrorRate: 0.05 }],
  ["no sync of what was recovered", 2000, { shape: "mixed", wrap: noSyncOfWhatWasRead }],
  [
    "no second write of what was recovered",
    2000,
    { shape: "mixed", wrap: noRewriteOfWhatWasRead, syncErrorRate: 0.05 },
  ],
];

sizedTests(FULL);

describe("injected bugs are caught", () => {
  test.each(BUGS)("%s, within %i runs", async (name, budget, options) => {
    const caught = await catchBug(budget, options);
    console.log(`${name}: run ${caught?.run} of ${budget}: ${caught?.error.message.split("\n")[0]?.slice(0, 100)}`);
    expect(caught).not.toBeNull();
  });
});
