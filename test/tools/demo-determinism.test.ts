// @module-tag slow

import { expect, test } from "vitest";

import { runDemo } from "../../tools/demo/run.js";
import { TRANSIENT_FAULTS } from "../../tools/sweep/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { byDepth } from "../harness/runner/depth.js";

const ANSI = new RegExp(`${String.fromCodePoint(0x1b)}\\[[0-9;?]*[A-Za-z]`);

async function play(seed: number, seconds: number, outside = new FakeOutside(false)) {
  const options = {
    seed,
    servers: 5,
    clients: 5,
    seconds,
    faults: TRANSIENT_FAULTS,
    fast: true,
    keys: [],
  };
  return Object.assign(outside, { code: await runDemo(options, outside) });
}

test("with --fast, the demo's output depends only on the seed, on a terminal too", async () => {
  const seconds = byDepth(3, 30);
  const first = await play(1, seconds);
  expect(first.code).toBe(0);
  expect(first.slept).toBe(0);
  expect(first.printed).not.toMatch(ANSI);
  expect((await play(1, seconds)).printed).toBe(first.printed);
  expect((await play(1, seconds, new FakeOutside(true))).printed).toBe(first.printed);
  expect((await play(2, seconds)).printed).not.toBe(first.printed);
});
