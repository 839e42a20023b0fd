// The user's actions in the animated view: when they happen, and what the page shows meanwhile and afterwards.

/// <reference lib="dom" />
import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

import { generatePlan } from "../../../tools/sweep/index.js";
import { inspectorHtml, recordPlan } from "../../../tools/visualizer/index.js";
import { Chromium, drawn, press } from "./browser.js";
import { buildPage } from "./bundles.js";
import { choose, forkByCrash, hashOf, narration, playPage, put, rewind, server, stepTo, time } from "./stage.js";

let chromium: Chromium;
let html: string;

beforeAll(async () => {
  chromium = await Chromium.start();
  html = await playPage();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

/** Pauses at a time, in milliseconds. */
async function moveTo(page: Page, ms: number): Promise<void> {
  await page.getByLabel("Time", { exact: true }).fill(String(ms));
  await drawn(page);
}

/** Returns the types of the actions in the page's address. */
async function actionsOf(page: Page): Promise<string[]> {
  const packed = new URLSearchParams(await hashOf(page)).get("do");
  return JSON.parse(atob(packed)).map(([, action]) => action.type);
}

/** Keeps simulations from finishing until the returned function is called. They yield through `setTimeout`. */
async function holdSimulation(page: Page): Promise<() => Promise<void>> {
  const release = await page.evaluateHandle(() => {
    const real = window.setTimeout;
    const held: (() => void)[] = [];
    Object.assign(window, { setTimeout: (run: () => void, ms: number) => (ms === 0 ? held.push(run) : real(run, ms)) });
    return () => {
      window.setTimeout = real;
      for (const run of held) run();
    };
  });
  return () => release.evaluate((run) => run());
}

test("a request leaves at the time on the clock, although nothing has happened for seconds", async () => {
  const { page } = await chromium.open(html, "#lesson=moving-shard&ms=9000&guide=off");
  await server(page, /^S0, /).waitFor();
  await put(page, "k", "hello");
  await rewind(page, 9);
  await stepTo(page, /You ask to set k to hello/);
  expect(await time(page)).toBe(9);
});

test("an outage stays in the past when the user ends it, also after a reload", async () => {
  const { page, errors } = await chromium.open(html, "#lesson=split-vote&ms=2000&guide=off");
  await server(page, /^S0, /).waitFor();
  const servers = await page.locator("#picture .server").count();
  for (let i = 0; i < servers; i++) {
    await choose(page, new RegExp(`^S${i}, `), "Crash");
    await server(page, /^Pause$/).waitFor();
    await moveTo(page, 2000);
  }
  await moveTo(page, 8000);
  await press(page, "h");
  await server(page, /^Pause$/).waitFor();
  await page.reload();
  await server(page, /^S0, /).waitFor();

  await moveTo(page, 7999);
  expect(await server(page, /down/).count()).toBe(servers);
  await moveTo(page, 8000);
  expect(await server(page, /down/).count()).toBe(0);
  await stepTo(page, /wins term/);
  expect(errors).toEqual([]);
});

test("until the changed run is ready, the clock stands, the page says so, and a second Ask is ignored", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1");
  await server(page, /^Pause$/).waitFor();
  const release = await holdSimulation(page);
  const ask = page.getByRole("button", { name: "Ask", exact: true });
  await ask.dispatchEvent("click");
  await drawn(page);
  expect(await narration(page)).toMatch(/with your change/);
  const askedAt = await page.getByLabel("Time", { exact: true }).inputValue();

  await ask.dispatchEvent("click");
  await server(page, /^S1, /).dispatchEvent("click");
  await page.getByRole("menuitem", { name: "Crash" }).dispatchEvent("click");
  await page.locator("#stage-play").dispatchEvent("click");
  await drawn(page);
  expect(await page.getByLabel("Time", { exact: true }).inputValue()).toBe(askedAt);

  await release();
  await server(page, /^S1, down/).waitFor();
  await press(page, "s");
  expect(await actionsOf(page)).toEqual(["operation", "crash"]);
});

test("an Ask is taken while another change is being simulated, unless it repeats that change", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /^S1, /).waitFor();
  const release = await holdSimulation(page);
  await choose(page, /^S1, /, "Crash");
  for (const value of ["a", "b", "a"]) {
    await page.getByLabel("Value").fill(value);
    await page.getByRole("button", { name: "Ask", exact: true }).click();
  }
  await release();
  await server(page, /^S1, down/).waitFor();
  await press(page, "s");
  expect(await actionsOf(page)).toEqual(["crash", "operation", "operation"]);
});

test("Ask is disabled until a newly opened run is ready", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /^S1, /).waitFor();
  const ask = page.getByRole("button", { name: "Ask", exact: true });
  const release = await holdSimulation(page);
  await press(page, "n");
  await drawn(page);
  expect(await ask.isDisabled()).toBe(true);
  await release();
  await ask.click();
  await expect.poll(() => hashOf(page)).toContain("do=");
  expect(await actionsOf(page)).toEqual(["operation"]);
});

test("Undo brings back the lesson that an action has ended, but not one that the user has closed", async () => {
  for (const [guide, panels] of [
    ["", 1],
    ["&guide=off", 0],
  ] as const) {
    const { page } = await chromium.open(html, `#lesson=figure-8&ms=100${guide}`);
    await choose(page, /^S2, /, "Crash");
    await server(page, /^Pause$/).waitFor();
    await moveTo(page, 100);
    expect(await page.locator("#stage-lesson:visible").count()).toBe(0);
    await press(page, "u");
    await server(page, /^S2, follower/).waitFor();
    await drawn(page);
    expect(await page.locator("#stage-lesson:visible").count()).toBe(panels);
  }
});

test.each([
  { name: "a played run", open: async () => chromium.open(html, "#servers=3&seed=1&ms=2000"), keys: ["t"] },
  {
    name: "a recorded run",
    open: async () => chromium.open(inspectorHtml((await recordPlan(generatePlan(3))).record, await buildPage())),
    keys: ["c"],
  },
])("an action in the live picture of a fork of $name is one more change of the fork", async ({ open, keys }) => {
  const { page, errors } = await open();
  await page.locator("#picture .server, #events .row").first().waitFor();
  await press(page, ...keys);
  await forkByCrash(page);
  await press(page, "p");
  await server(page, /down/).first().waitFor();
  await page.getByRole("button", { name: "Ask", exact: true }).click();
  await expect.poll(() => actionsOf(page)).toContain("operation");
  await press(page, "t");

  const changes = [expect.stringMatching(/^crash S/), expect.stringMatching(/put x hello at \d/)];
  await expect.poll(() => page.locator("#compare .change").allInnerTexts()).toEqual(changes);
  await page.getByRole("button", { name: "Save test" }).waitFor();
  const panel = await page.locator("#compare").innerText();
  await expect.poll(() => hashOf(page)).toContain("view=timeline");
  await page.reload();
  await expect.poll(() => page.locator("#compare").innerText()).toBe(panel);
  expect(errors).toEqual([]);
});
