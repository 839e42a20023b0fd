import { expect, test } from "vitest";

import { runDemo } from "../../tools/demo/run.js";
import { PASSING_FAULTS } from "../../tools/sweep/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { soakCount } from "../harness/runner/soak.js";

const ANSI = new RegExp(`${String.fromCodePoint(0x1b)}\\[[0-9;?]*[A-Za-z]`);

async function play(seed: number, outside = new FakeOutside(false)) {
  const options = {
    seed,
    servers: 5,
    clients: 5,
    seconds: soakCount(30),
    faults: PASSING_FAULTS,
    fast: true,
    keys: [],
  };
  return Object.assign(outside, { code: await runDemo(options, outside) });
}

test("with --fast, the demo's output depends only on the seed, on a terminal too", async () => {
  const first = await play(1);
  expect(first.code).toBe(0);
  expect(first.slept).toBe(0);
  expect(first.printed).not.toMatch(ANSI);
  expect((await play(1)).printed).toBe(first.printed);
  expect((await play(1, new FakeOutside(true))).printed).toBe(first.printed);
  expect((await play(2)).printed).not.toBe(first.printed);
});
