/// <reference lib="dom" />
import { readFileSync } from "node:fs";

import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

import { generatePlan } from "../../../tools/sweep/index.js";
import { inspectorHtml, lessonNames, readLesson, recordPlan } from "../../../tools/visualizer/index.js";
import { Chromium, drawn, press } from "./browser.js";
import { buildPage } from "./bundles.js";
import { choose, doing, follow, forkByCrash, hashOf, narration, playPage, server, time } from "./stage.js";

let chromium: Chromium;
let html: string;

beforeAll(async () => {
  chromium = await Chromium.start();
  html = await playPage();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

/** Returns all that the animated view says about the moment. */
function momentOf(page: Page): Promise<string[]> {
  return page.evaluate(() => {
    const texts = document.querySelectorAll("#stage-time, #narration, #stage-lesson, #stage table, #stage-verdict");
    const figures = document.querySelectorAll("#picture [aria-label]");
    return [
      ...Array.from(texts, (each) => each.textContent),
      ...Array.from(figures, (each) => each.getAttribute("aria-label") ?? "").toSorted(),
    ];
  });
}

/** Shares the moment of `page`, and expects that the link shows the same in `other`. */
async function expectSameMoment(page: Page, other: Page): Promise<void> {
  await press(page, "s");
  await follow(other, await hashOf(page));
  await expect.poll(() => momentOf(other)).toEqual(await momentOf(page));
}

test("the link of each event of a short run opens that event", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=0");
  const { page: other } = await chromium.open(html, "#servers=3&seed=2&ms=0");
  await server(page, /^S0, /).waitFor();
  let events = 0;
  while ((await time(page)) < 1.6) {
    await press(page, "ArrowRight");
    await expectSameMoment(page, other);
    events++;
  }
  expect(events).toBeGreaterThan(10);
});

test.each(lessonNames())("the link of each stop of %s opens that stop, with its question", async (name) => {
  const { page } = await chromium.open(html, `#lesson=${name}`);
  const { page: other } = await chromium.open(html, `#lesson=${name}&ms=1`);
  for (const each of [page, other]) await press(each, "+", "+", "+");
  for (const { caption, answer } of readLesson(name).steps) {
    await page.locator("#stage-lesson").getByText(caption).waitFor();
    await expectSameMoment(page, other);
    if (answer !== undefined) await page.locator("#stage-lesson .next").dispatchEvent("click");
    await page.locator("#stage-lesson .next").dispatchEvent("click");
  }
  // The lesson is over, and its link does not bring it back.
  await press(page, "Escape");
  await expectSameMoment(page, other);
});

// The servers' first entries have changed since, so a seed gives other details now.
test("a link of 0.13.0 opens its cluster at its time, with its actions", async () => {
  const links = JSON.parse(readFileSync(new URL("links-0.13.0.json", import.meta.url), "utf8"));
  const { page, errors } = await chromium.open(html, "#servers=3&ms=0");
  const fieldsOf = (hash: string): object => Object.fromEntries(new URLSearchParams(hash));
  for (const { link, time: seconds, label } of links) {
    await follow(page, link);
    await expect.poll(() => page.locator("#stage-time").innerText()).toBe(seconds);
    expect(await page.locator(`#picture [aria-label^="${label}"]`).count(), label).toBe(1);
    expect(fieldsOf(await hashOf(page))).toEqual(fieldsOf(link));
  }
  expect(errors).toEqual([]);
});

test("a reload keeps an action, an undo and a new run, although the page plays", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await choose(page, /leader/, "Crash");
  await server(page, /^Pause$/).waitFor();
  await page.reload();
  await server(page, /^S0, /).waitFor();
  expect(await server(page, /down/).count()).toBe(1);

  await choose(page, /down/, "Start again");
  await server(page, /down/).waitFor({ state: "detached" });
  const restarted = new URLSearchParams(await hashOf(page)).get("do");
  await press(page, "u");
  await server(page, /down/).waitFor();
  expect(new URLSearchParams(await hashOf(page)).get("do")).not.toBe(restarted);

  await press(page, "n");
  await expect.poll(() => hashOf(page)).toBe("#engine=raft&servers=3&seed=2");
});

/** Returns what the timeline says about its run, its fork and its cursor. */
async function timelineOf(page: Page): Promise<string[]> {
  await drawn(page);
  return page.locator("#inspector :is(#title, #facts, #place, #details, #compare)").allInnerTexts();
}

test.each([
  { name: "a played run", open: async () => chromium.open(html, "#servers=3&seed=1&ms=2000"), keys: ["t"] },
  {
    name: "a recorded run",
    open: async () => chromium.open(inspectorHtml((await recordPlan(generatePlan(3))).record, await buildPage())),
    keys: ["c"],
  },
])("a fork of $name survives a change of view and a reload, and can be shared", async ({ open, keys }) => {
  const { page, errors } = await open();
  await page.locator("#picture .server, #events .row").first().waitFor();
  await press(page, ...keys);
  await forkByCrash(page);
  await press(page, "Shift+ArrowRight");
  const forked = await timelineOf(page);
  expect(forked.join()).toContain("crash S");

  await expect.poll(() => hashOf(page)).toContain("fork=");
  const event = Number(/event ([\d,]+)/.exec(await page.locator("#place").innerText())![1]!.replace(",", "")) - 1;
  await expect.poll(() => hashOf(page)).toContain(`event=${event}`);
  await page.reload();
  await expect.poll(() => timelineOf(page)).toEqual(forked);

  await press(page, "p");
  await server(page, /down/).first().waitFor();
  await press(page, "s");
  const other = await page.context().browser()!.newPage();
  await other.goto(page.url());
  await expect.poll(() => momentOf(other)).toEqual(await momentOf(page));

  await press(page, "t");
  await expect.poll(() => timelineOf(page)).toEqual(forked);
  expect(errors).toEqual([]);
});

test("a reload keeps a fork while the original is shown, but not a fork that was closed", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  await press(page, "t");
  const original = await timelineOf(page);
  expect(original.join()).toContain("Show fork");
  await expect.poll(() => hashOf(page)).toContain("shown=original");
  await page.reload();
  await expect.poll(() => timelineOf(page)).toEqual(original);

  await page.getByRole("button", { name: "Back to the original" }).click();
  await expect.poll(() => hashOf(page)).not.toMatch(/fork=|shown=/);
});

test("a fork survives although the live picture has played beyond its end", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  await press(page, "p");
  await server(page, /down/).waitFor();
  await page.getByLabel("Time", { exact: true }).fill("19000");
  await expect.poll(() => page.getByLabel("Time", { exact: true }).getAttribute("max")).toBe("40000");
  await page.getByLabel("Time", { exact: true }).fill("30000");
  await press(page, "ArrowRight");
  const seconds = await time(page);
  await press(page, "t");
  await expect.poll(() => page.locator("#compare").innerText()).toMatch(/crash S.*ends at\s+4\d\.\d+ s\s+4\d\./s);
  await expect.poll(() => page.locator("#details small").innerText().then(Number.parseFloat)).toBeCloseTo(seconds, 1);
});

test("a link that is cut off gets a plain message", async () => {
  const link = `#servers=3&seed=1&ms=2000&${doing([300, { type: "crash", server: 0, power: false }])}`;
  const { page } = await chromium.open(html, link.slice(0, -12));
  await server(page, /^S0, /).waitFor();
  expect(await page.locator("#toast").textContent()).toMatch(/is incomplete; copy the whole link/);
  await expect.poll(() => narration(page)).not.toBe("");
});

test.each([
  { name: "the fork", keys: [] },
  { name: "the original", keys: ["t"] },
])("a reload of the live picture of $name keeps both runs for the timeline", async ({ keys }) => {
  const crash = doing([370, { type: "crash", server: 1, power: false }]);
  const { page, errors } = await chromium.open(html, `#servers=5&seed=1&ms=4000&${crash}`);
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  await page.getByRole("button", { name: "Side by side" }).click();
  await press(page, ...keys);
  const before = await timelineOf(page);
  await press(page, "p");
  await expect.poll(() => hashOf(page)).toContain("timeline=");
  await page.reload();
  await server(page, /^S0, /).waitFor();
  await press(page, "t");
  await expect.poll(() => timelineOf(page), { timeout: 10_000 }).toEqual(before);

  // The fork belongs to its run, and not to the next one.
  await expect.poll(() => hashOf(page)).toContain("view=timeline");
  await press(page, "p");
  await expect.poll(() => hashOf(page)).toContain("timeline=");
  await press(page, "n");
  await expect.poll(() => hashOf(page)).toBe("#engine=raft&servers=5&seed=2");
  expect(errors).toEqual([]);
});

test("a link keeps two runs side by side", async () => {
  const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  await expect.poll(() => hashOf(page)).toContain("fork=");
  await page.getByRole("button", { name: "Side by side" }).click();
  const both = await timelineOf(page);
  await expect.poll(() => hashOf(page), { timeout: 10_000 }).toContain("layout=both");
  await page.reload();
  await expect.poll(() => timelineOf(page)).toEqual(both);

  await page.getByRole("button", { name: "One at a time" }).click();
  await expect.poll(() => hashOf(page)).not.toContain("layout=");
});
