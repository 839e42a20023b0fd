/// <reference lib="dom" />
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

import { generatePlan } from "../../../tools/sweep/index.js";
import { inspectorHtml, lessonNames, planOfLesson, readLesson, recordPlan } from "../../../tools/visualizer/index.js";
import { testVariants } from "../../harness/runner/variants.js";
import { Chromium, drawn, press } from "./browser.js";
import { buildPage } from "./bundles.js";
import { choose, forkByCrash, hashOf, playPage, put, server, stepTo, time } from "./stage.js";

let chromium: Chromium;
let html: string;

beforeAll(async () => {
  chromium = await Chromium.start();
  html = await playPage();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

/** Returns a link to a second after the time at which a lesson's own plan ends. */
const afterLesson = (name: string): string => `#lesson=${name}&ms=${planOfLesson(readLesson(name)).chaosMs + 1000}`;

test.each(["figure-8", "two-proposers", "moving-shard"])("after %s, the cluster answers a write", async (name) => {
  const { page, errors } = await chromium.open(html, afterLesson(name));
  await page.getByRole("button", { name: "End the lesson" }).click();
  await press(page, "Escape", "+", "+");
  await put(page, "new", "yes");
  await page.locator("#stage-stores").getByText("yes").first().waitFor();
  expect(await page.locator("#stage-verdict").innerText()).toContain("✓");
  expect(errors).toEqual([]);
});

test("after a lesson, a crashed server stays down, and a crashed leader gets a successor", async () => {
  const { page } = await chromium.open(html, afterLesson("figure-8"));
  await server(page, /leader/).waitFor();
  await choose(page, /leader/, "Crash");
  await server(page, /down/).waitFor();
  const slider = page.getByLabel("Time", { exact: true });
  await slider.fill("20000");
  await expect.poll(() => slider.getAttribute("max")).toBe("40000");
  await slider.fill("25000");
  await drawn(page);
  expect(await server(page, /down/).count()).toBe(1);
  expect(await server(page, /leader/).count()).toBe(1);
});

test("at the end of a recorded run, the page stops playing and says why", async () => {
  const plan = generatePlan(3);
  const recorded = inspectorHtml((await recordPlan(plan)).record, await buildPage());
  const { page } = await chromium.open(recorded, `#ms=${plan.chaosMs - 10}`);
  await server(page, /^S0, /).waitFor();
  await press(page, "Space");
  await page.getByText("The recorded run ends here").waitFor({ state: "attached" });
  await server(page, /^Play$/).waitFor();
});

test("the keys still work after a click on the slider", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await page.getByLabel("Time", { exact: true }).click({ position: { x: 20, y: 10 } });
  await drawn(page);
  const clicked = await time(page);
  await press(page, "ArrowRight");
  expect(await time(page)).toBeGreaterThan(clicked + 0.02);
  await press(page, "Space");
  expect(await server(page, /^Pause$/).count()).toBe(1);
});

test("the fork's dialog refuses a duration that is not positive", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await press(page, "t", "k");
  for (const ms of ["-5", "0", ""]) {
    await page.getByLabel("Milliseconds until it starts again").fill(ms);
    await page.getByRole("button", { name: "Crash it" }).click();
    expect(await page.locator("#fork[open] input:invalid:focus").count(), ms).toBe(1);
  }
});

test.each(lessonNames())("stepping through %s meets every caption and question, in both directions", async (name) => {
  const { page } = await chromium.open(html, `#lesson=${name}&ms=0`);
  const lesson = page.locator("#stage-lesson");
  await lesson.waitFor();
  const { steps } = readLesson(name);
  for (const [key, stops] of [
    ["ArrowRight", steps],
    ["ArrowLeft", steps.toReversed()],
  ] as const) {
    for (const { caption, question = "" } of stops) {
      for (let i = 0; i < 100 && !(await lesson.innerText()).includes(caption); i++) await press(page, key);
      expect(await lesson.innerText()).toContain(caption);
      expect(await lesson.innerText()).toContain(question);
    }
  }
});

test("past a lesson's last stop, the user can ask the cluster", async () => {
  const { page } = await chromium.open(html, "#lesson=first-election&ms=0");
  const lesson = page.locator("#stage-lesson");
  await lesson.waitFor();
  const { caption } = readLesson("first-election").steps.at(-1);
  while (!(await lesson.innerText()).includes(caption)) await press(page, "ArrowRight");
  expect(await page.locator("#stage-ask").isVisible()).toBe(false);

  await server(page, /^Play$/).click();
  await lesson.getByText("That was the lesson").waitFor();
  await page.locator("#picture .client").getByText("you").waitFor();
  await put(page, "new", "yes");
  await press(page, "+", "+");
  await page.locator("#stage-stores").getByText("yes").first().waitFor();
});

test("the space bar pauses after a click on a button, and presses a button that the keyboard has reached", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await server(page, /^New run$/).click();
  await server(page, /^Pause$/).waitFor();
  await press(page, "Space");
  expect(await server(page, /^Play$/).count()).toBe(1);
  expect(await hashOf(page)).toContain("seed=2");

  await server(page, /^New run$/).focus();
  await press(page, "Space");
  await expect.poll(() => hashOf(page)).toContain("seed=3");
});

testVariants(["raft", "paxos"])("a new candidate has its own vote (%s)", async (engine) => {
  const { page } = await chromium.open(html, `#servers=3&seed=1&engine=${engine}&ms=0`);
  await server(page, /^S0, /).waitFor();
  await stepTo(page, /asks for votes/);
  expect(await server(page, /1 of 3 votes/).count()).toBe(1);
});

test("the timeline gives an event one number", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  await drawn(page);
  const numberIn = async (selector: string) => /event ([\d,]+)/i.exec(await page.locator(selector).innerText())[1];
  // The cursor is at the first event that differs.
  expect(await numberIn("#details h3")).toBe(await numberIn("#place"));
  expect(await numberIn("#compare")).toBe(await numberIn("#place"));
});
