// A live peer that sheds connections hangs up as a proxy without its node does, so that sign needs a grace period.

import { expect, test } from "vitest";

import { CrashHints } from "../../../server/node/peers/crash-hints.js";
import { simulate } from "../../../sim/index.js";
import { noteVacancy } from "../../../transport/vacancy.js";
import { SEED } from "../../harness/runner/depth.js";

test.each([
  ["refused", "stays away", [0]],
  ["hung up", "stays away", [50]],
  ["hung up", "connects again after 40 ms", []],
  [undefined, "stays away", []],
])("if a dial is %s, and the peer %s, the hints come at %j ms", (vacancy, peer, expected) =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const error = new Error("no connection");
    noteVacancy(error, vacancy);
    const beganAt = clock.now();
    const times = [];
    const hints = new CrashHints(clock, () => times.push(clock.now() - beganAt));
    hints.onDisconnected(1, { bootId: "same", state: () => ({ error }) });
    await clock.sleep(40);
    if (peer !== "stays away") hints.onConnected(1);
    await clock.sleep(1000);
    expect(times).toEqual(expected);
  }),
);
