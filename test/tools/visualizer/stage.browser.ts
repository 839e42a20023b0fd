/// <reference lib="dom" />
import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";

import { inspectorHtml, readLesson, recordPlan } from "../../../tools/visualizer/index.js";
import { generatePlan } from "../../../tools/sweep/index.js";
import { testVariants } from "../../harness/runner/variants.js";
import { Chromium, drawn, press } from "./browser.js";
import { buildPage } from "./bundles.js";
import { choose, narration, playPage, rewind, server, slowly, stepTo, time } from "./stage.js";

let chromium: Chromium;
let template: string;
let html: string;

beforeAll(async () => {
  chromium = await Chromium.start();
  template = await buildPage();
  html = await playPage();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

/**
 * Runs in the page, and keeps the label of the first element that ever matches `selector` in the root's attribute
 * `data-seen`. A test that polled for a state of a playing page could miss it.
 */
function noteFirst(selector: string): void {
  const observer = new MutationObserver(() => {
    const found = document.querySelector(selector);
    if (found === null) return;
    observer.disconnect();
    document.documentElement.dataset["seen"] = found.getAttribute("aria-label") ?? "";
  });
  observer.observe(document, { subtree: true, childList: true, attributes: true });
}

/** Waits for the label that `noteFirst` keeps. */
const firstSeen = (page: Page): Promise<string | null> => page.locator("html[data-seen]").getAttribute("data-seen");

describe("the live visualizer", () => {
  test("plays automatically, makes no network requests, and pauses on the space bar", async () => {
    const { page, errors, requests } = await chromium.open(html, "", {}, (blank) =>
      blank.addInitScript(noteFirst, '[aria-label^="S0, "]'),
    );
    expect(await firstSeen(page)).toMatch(/^S0, follower, term 0/);
    const began = await time(page);
    await expect.poll(() => time(page)).toBeGreaterThan(began);
    await press(page, "Space");
    await server(page, /^Play$/).waitFor();
    const stopped = await time(page);
    await drawn(page);
    expect(await time(page)).toBe(stopped);
    await press(page, "Home");
    await stepTo(page, /wins term 1 with 3 of 5 votes/);
    await server(page, /leader, term 1/).waitFor();
    await press(page, "ArrowLeft");
    await expect.poll(() => narration(page)).not.toMatch(/wins/);
    expect(requests).toEqual([]);
    expect(errors).toEqual([]);
  });

  test("an isolated leader coexists with its successor, and follows it once the links are healed", async () => {
    const { page, errors } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
    await server(page, /leader, term 1/).waitFor();
    await slowly(page);
    await choose(page, /leader, term 1/, "Cut off from the others");
    // The simulation runs again, and goes on.
    await rewind(page, 2);
    await stepTo(page, /wins term 2/);
    expect(await server(page, /leader, term 1/).count()).toBe(1);
    expect(await server(page, /leader, term 2/).count()).toBe(1);
    const healedAt = await time(page);
    await press(page, "h");
    await rewind(page, healedAt);
    await stepTo(page, /no longer leads/);
    expect(await server(page, /^S\d, leader/).count()).toBe(1);
    expect(errors).toEqual([]);
  });

  test("a server crashes and restarts; undo reverts that; the URL restores the scene", async () => {
    const { page } = await chromium.open(html, "#servers=3&seed=2&ms=2000");
    await server(page, /^S1, /).waitFor();
    await choose(page, /^S1, /, "Crash");
    await server(page, /^S1, down/).waitFor();
    // It stops the picture and writes the address at once.
    await press(page, "s");
    await expect.poll(() => page.evaluate("location.hash")).toMatch(/do=/);
    const other = await chromium.open(html, await page.evaluate<string>("location.hash"));
    await server(other.page, /^S1, down/).waitFor();
    expect(await time(other.page)).toBe(await time(page));
    await choose(page, /^S1, down/, "Start again");
    await server(page, /^S1, (follower|leader)/).waitFor();
    await press(page, "u");
    await server(page, /^S1, down/).waitFor();
  });

  test("the service's own log entries have another colour than writes", async () => {
    const { page } = await chromium.open(html, "#servers=3&seed=3&ms=2200");
    const fillOf = (label: string) =>
      page
        .locator(".entry.committed", { hasText: label })
        .first()
        .evaluate((entry) => getComputedStyle(entry).backgroundColor);
    expect(await fillOf("join")).not.toBe(await fillOf("x=1"));
  });

  test("the user submits an operation, and the checker verifies the result", async () => {
    const { page } = await chromium.open(html, "#servers=3&seed=3&engine=paxos&ms=2000");
    await server(page, /leader, ballot 1\./).waitFor();
    await slowly(page);
    await page.getByLabel("Value").fill("mine");
    await page.getByRole("button", { name: "Ask", exact: true }).click();
    await rewind(page, 2);
    await stepTo(page, /You have the answer/);
    await expect.poll(() => page.locator("#stage-stores").innerText()).toContain("mine");
    await page.getByRole("button", { name: /✓ Linearizable: \d+ call/ }).click();
    await page
      .locator("#stage-verdict-text")
      .getByText(/can be put in order/)
      .waitFor();
    await press(page, "Escape");
    expect(await page.locator("dialog[open]").count()).toBe(0);
  });

  testVariants(["raft", "paxos"])("a server joins as a learner, is promoted, and is removed (%s)", async (engine) => {
    const { page, errors } = await chromium.open(html, `#servers=5&members=3&seed=1&engine=${engine}&ms=3000`);
    await server(page, /leader/).waitFor();
    await slowly(page);
    await choose(page, /^S3, no member/, "Add to the cluster");
    await rewind(page, 3);
    await stepTo(page, /makes S3 a voter. A majority is 3 of 4/);
    await choose(page, /^S3, follower/, "Remove from the cluster");
    await server(page, /^Pause$/).waitFor();
    await press(page, "+", "+", "+", "+");
    await server(page, /^S3, no member/).waitFor();
    expect(errors).toEqual([]);
  });

  test("a click drops a message", async () => {
    const { page } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
    await server(page, /leader/)
      .first()
      .waitFor();
    await stepTo(page, /asks to set/);
    await page.evaluate(noteFirst, "#picture .dot.lost");
    await choose(page, /^Message from c\d to/, "Lose it");
    expect(await firstSeen(page)).toMatch(/^Message from c\d to/);
  });

  test("the cross of a lost message misses the mark of a cut link, and the legend has both", async () => {
    const { page } = await chromium.open(html, "#lesson=figure-8");
    for (let i = 0; i < 3; i++) await press(page, "+");
    const boxesOf = (selector: string) =>
      page.locator(selector).evaluateAll((marks) => marks.map((mark) => mark.getBoundingClientRect().toJSON()));
    const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;

    let pairs = 0;
    for (const { caption, answer } of readLesson("figure-8").steps) {
      await page.locator("#stage-lesson").getByText(caption).waitFor();
      await drawn(page);
      const gaps = await boxesOf("#picture .link.cut .gap");
      const crosses = await boxesOf("#picture .dot.lost .cross");
      expect(crosses.filter((cross) => gaps.some((gap) => overlap(cross, gap)))).toEqual([]);
      pairs += gaps.length * crosses.length;
      if (answer !== undefined) await page.getByRole("button", { name: "Show the answer" }).click();
      await page.getByRole("button", { name: /^(Continue|Finish)$/ }).click();
    }
    expect(pairs).toBeGreaterThan(0);
    expect(await page.locator("#stage-legend").innerText()).toMatch(/lost\s+cut link/);
  });

  test("a lesson pauses at its steps, asks a question, and shows the answer", async () => {
    const { page, errors } = await chromium.open(html, "#lesson=cut-off-leader");
    for (let i = 0; i < 3; i++) await press(page, "+");
    const { steps } = readLesson("cut-off-leader");
    for (const [i, { answer, caption }] of steps.entries()) {
      await page.locator("#stage-lesson").getByText(caption).waitFor();
      if (answer !== undefined) {
        expect(await page.getByText(answer).count()).toBe(0);
        await page.getByRole("button", { name: "Show the answer" }).click();
        await page.getByText(answer).waitFor();
      }
      await page.getByRole("button", { name: i < steps.length - 1 ? "Continue" : "Finish" }).click();
    }
    await page.getByRole("heading", { name: "Lessons" }).waitFor();
    expect(errors).toEqual([]);
  });

  test("stepping leads past a lesson's last caption to the Ask form, and back", async () => {
    const { page } = await chromium.open(html, "#lesson=first-election&ms=0");
    const lesson = page.locator("#stage-lesson");
    const last = lesson.getByText(readLesson("first-election").steps.at(-1)!.caption);
    await lesson.waitFor();
    while (!(await last.isVisible())) await press(page, "ArrowRight");
    // Narrated events can share the last caption's time.
    for (let i = 0; i < 10 && (await last.isVisible()); i++) await press(page, "ArrowRight");
    expect(await lesson.innerText()).toContain("try it yourself");
    expect(await page.locator("#stage-ask").isVisible()).toBe(true);
    await press(page, "ArrowLeft");
    expect(await last.isVisible()).toBe(true);
  });

  test("a sharded lesson shows the groups and their messages, and goes on when the user crashes a group", async () => {
    const { page, errors } = await chromium.open(html, "#lesson=moving-shard&ms=1000");
    await server(page, /^S1, group, shard serving, epoch 1, x=ab/).waitFor();
    await slowly(page);
    await stepTo(page, /S2 has the whole shard, and serves it at epoch 2/);
    await server(page, /^S0, map, owner S1, epoch 1/).waitFor();
    await server(page, /^S1, group, shard frozen/).waitFor();
    await page.evaluate(() => (location.hash = "#lesson=moving-shard&ms=3060"));
    await page.locator("#picture .dot").getByText("moved").waitFor();
    await choose(page, /^S2, group/, "Crash");
    await server(page, /^S2, group, down/).waitFor();
    await choose(page, /^S2, group, down/, "Start again");
    await press(page, "+", "+", "+", "+");
    await server(page, /^S2, group, shard serving, epoch 2, x=abc$/).waitFor();
    await press(page, "t");
    await page.locator("#place").getByText(/event/).waitFor();
    expect(errors).toEqual([]);
  });

  test("a lesson that begins with a question waits for the answer, with all logs visible", async () => {
    const { page } = await chromium.open(html, "#lesson=first-election");
    await page.getByText("How does the cluster get one?").waitFor();
    await server(page, /^Play$/).waitFor();
    expect(await time(page)).toBe(0);
    for (const name of ["figure-8", "two-proposers"]) {
      const opened = await chromium.open(html, `#lesson=${name}`);
      for (let i = 0; i < 3; i++) await press(opened.page, "+");
      await opened.page.getByRole("button", { name: "Show the answer" }).click();
      await drawn(opened.page);
      const sizes = await opened.page.evaluate(() => {
        const { clientHeight, scrollHeight } = document.querySelector("#stage aside") as HTMLElement;
        return { clientHeight, scrollHeight };
      });
      expect(sizes.scrollHeight, name).toBe(sizes.clientHeight);
    }
  });

  test("the timeline shows the same event, and links back", async () => {
    const { page, errors } = await chromium.open(html, "#servers=3&seed=1&ms=2000");
    await server(page, /leader/)
      .first()
      .waitFor();
    await stepTo(page, /is committed/);
    const at = await time(page);
    await press(page, "t");
    await page.locator("#place").getByText(/event/).waitFor();
    expect(Number.parseFloat(await page.locator("#details small").innerText())).toBeCloseTo(at, 2);
    await press(page, "p");
    await expect.poll(() => time(page)).toBe(at);
    expect(errors).toEqual([]);
  });

  test("a recorded run plays as well, from the event at its cursor", async () => {
    const { record } = await recordPlan(generatePlan(3));
    const { page, errors } = await chromium.open(inspectorHtml(record, template));
    await page.locator("#place").getByText(/event/).waitFor();
    const at = Number.parseFloat(await page.locator("#details small").innerText());
    await press(page, "p");
    await server(page, /^S0, /).waitFor();
    expect(await time(page)).toBeCloseTo(at, 1);
    expect(errors).toEqual([]);
  });

  test("an invalid URL is reported, and the page still shows a run", async () => {
    const { page } = await chromium.open(html, "#lesson=nothing");
    await page.getByText('this page has no lesson "nothing"').waitFor();
    await server(page, /^S0, /).waitFor();
  });

  test("nothing overflows at any window size, and no text is tiny", async () => {
    const { page } = await chromium.open(html, "#servers=5&seed=1&ms=2000");
    await server(page, /^S0, /).waitFor();
    for (const [width, height] of [
      [1280, 800],
      [1024, 768],
      [390, 844],
    ] as const) {
      await page.setViewportSize({ width, height });
      await drawn(page);
      const problems = await page.evaluate(() =>
        [...document.querySelectorAll<HTMLElement>("#stage :is(button, select, input, th, td, text)")].flatMap(
          (each) => {
            const { height: tall, left, right } = each.getBoundingClientRect();
            if (tall === 0) return [];
            const size = Number.parseFloat(getComputedStyle(each).fontSize);
            return left < -1 || right > innerWidth + 1 || size < 12
              ? [`${each.outerHTML.slice(0, 80)} ${left} ${right} ${size}`]
              : [];
          },
        ),
      );
      expect(problems, `${width} x ${height}`).toEqual([]);
    }
  });
});

test("in the visualizer a dialog takes all keys, and Escape closes it wherever the focus is", async () => {
  const { record } = await recordPlan(generatePlan(3));
  const { page } = await chromium.open(inspectorHtml(record, template));
  const place = page.locator("#place");
  await place.getByText(/event/).waitFor();
  const before = await place.innerText();
  for (const key of ["k", "?"]) {
    await press(page, key);
    await page.locator("dialog[open]").waitFor();
    await page.evaluate(() => (document.activeElement as HTMLElement | null)?.blur());
    await press(page, "ArrowRight");
    await press(page, "Escape");
    await page.locator("dialog[open]").waitFor({ state: "detached" });
  }
  expect(await place.innerText()).toBe(before);
  await press(page, "ArrowRight");
  await expect.poll(() => place.innerText()).not.toBe(before);
});
