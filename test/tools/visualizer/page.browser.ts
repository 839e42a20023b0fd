/// <reference lib="dom" />
import { readFileSync } from "node:fs";

import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";

import { inspectorHtml, recordPlan, type RecordedRun } from "../../../tools/visualizer/index.js";
import { generatePlan } from "../../../tools/sweep/index.js";
import { byDepth } from "../../harness/runner/depth.js";
import { runSavedTest } from "../sweep/saved-test.js";
import { Chromium, drawn, press } from "./browser.js";
import { buildPage, buildRecording } from "./bundles.js";
import { longRecord, smallRecord, STALE_READS } from "./records.js";

let chromium: Chromium;
let template: string;
let brokenTemplate: string;
let bad: RecordedRun;

/**
 * The first seed whose run breaks a rule when reads do not wait for the barrier, and has an operation to show for it.
 */
async function findBadRun(): Promise<RecordedRun> {
  const broken = await buildRecording(STALE_READS);
  for (let seed = 1; seed <= 100; seed++) {
    const plan = generatePlan(seed);
    // Many clients whose reads are wrong keep the checker busy for minutes.
    if (plan.clients.length > 8 || plan.processor !== undefined) continue;
    const run = await broken.recordPlan(plan);
    if (run.record.illegal !== null) return run;
  }
  throw new Error("of 100 seeds none shows a stale read; the load or the mistake has changed");
}

beforeAll(async () => {
  chromium = await Chromium.start();
  template = await buildPage();
  brokenTemplate = await buildPage(STALE_READS);
  bad = await findBadRun();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

const place = (page: Page): Promise<number> =>
  page
    .locator("#place")
    .innerText()
    .then((text) => Number(/event ([\d,]+)/.exec(text)?.[1]?.replaceAll(",", "")));
const status = (page: Page): Promise<string | null> => page.locator("#status").textContent();
const details = (page: Page): Promise<string> => page.locator("#details").innerText();

/** Waits until a locator's text matches. */
async function sees(page: Page, selector: string, text: RegExp): Promise<void> {
  await page.locator(selector).filter({ hasText: text }).first().waitFor();
}

/**
 * Crashes the leader at a commit. Where a fault of the plan does that very thing, it makes no difference: try the next.
 */
async function forkByCrash(page: Page): Promise<void> {
  for (let tries = 0; tries < 5; tries++) {
    await press(page, "c");
    await press(page, "k");
    await page.getByRole("button", { name: "Crash it" }).click();
    await sees(page, "#compare", /The same up to event \d+|made no difference/);
    await drawn(page);
    if (/The same up to/.test(await page.locator("#compare").innerText())) return;
    await page.locator("#compare .close").click();
  }
  throw new Error("no crash of a leader at one of the first five commits makes a difference");
}

describe("a known-bad run", () => {
  test("opens at the violation, names the invariant, and makes no network requests", async () => {
    const { page, errors, requests } = await chromium.open(inspectorHtml(bad.record, brokenTemplate));
    await sees(page, "#verdict", /failed linearizability/);
    await drawn(page);
    const violation = bad.record.events.kind.length;
    expect(await place(page)).toBeGreaterThan(1);
    expect(await place(page)).toBeLessThanOrEqual(violation);
    expect(requests).toEqual([]);
    expect(errors).toEqual([]);
  });

  test("v jumps to the violations, the arrow keys step, and the URL follows", async () => {
    const { page } = await chromium.open(inspectorHtml(bad.record, brokenTemplate));
    await press(page, "End");
    await press(page, "Shift+V");
    await expect.poll(() => status(page)).toMatch(/VIOLATION linearizability|returns/);
    const at = await place(page);
    await press(page, "ArrowLeft");
    await expect.poll(() => place(page)).toBe(at - 1);
    await press(page, "Shift+ArrowLeft");
    await expect.poll(() => place(page)).toBe(at - 11);
    await press(page, "ArrowRight");
    await expect.poll(() => place(page)).toBe(at - 10);

    await expect.poll(() => page.evaluate("location.hash")).toBe(`#view=timeline&event=${at - 11}`);
  });

  test("the illegal operation is shown with the checker's explanation", async () => {
    const { page } = await chromium.open(inspectorHtml(bad.record, brokenTemplate), "#seq=1");
    expect(await place(page)).toBe(1);
    await press(page, "v");
    await press(page, "Enter");
    await sees(page, "#details", /No order of the operations explains this answer/);
    const explanation = await page.locator(".explanation").textContent();
    expect(explanation).toBe(bad.record.illegal?.text);
    expect(explanation).toMatch(/explains their outcomes|stale answer/);
    await press(page, "Escape");
    await expect.poll(() => details(page)).toMatch(/^Event/);
  });

  test("runs again in the page to the same hash; a crash makes a fork, which is compared and saved as a test", async () => {
    const { page, errors } = await chromium.open(inspectorHtml(bad.record, brokenTemplate));
    await press(page, "k");
    await page.getByRole("button", { name: "Run it again as it was" }).click();
    await sees(page, "#compare", new RegExp(`The same run, hash ${bad.outcome.hash}`));
    await page
      .getByRole("button", { name: "Back to the original" })
      .or(page.locator("#compare .close"))
      .first()
      .click();

    await press(page, "0");
    await press(page, "Home");
    await forkByCrash(page);
    expect(await page.locator("#title").innerText()).toMatch(/forked$/);
    const forked = await place(page);
    await press(page, "t");
    await expect.poll(() => page.locator("#title").innerText()).not.toMatch(/forked$/);
    await page.getByRole("button", { name: "Side by side" }).click();
    await page.getByRole("button", { name: "To the divergence" }).click();
    await expect.poll(() => place(page)).toBe(forked);

    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Save test" }).click(),
    ]);
    const text = readFileSync(await download.path(), "utf8");
    const plan = JSON.parse(/const plan = (\{.*?\n\});/s.exec(text)?.[1] ?? "") as { interventions: unknown[] };
    expect(plan.interventions).toHaveLength(1);
    expect(plan).toEqual({ ...generatePlan(bad.outcome.seed), interventions: plan.interventions });
    expect(errors).toEqual([]);
  });
});

describe("any run", () => {
  test("a plan has the same hash in the page as under Node, and a dropped message forks it", async () => {
    const { record, outcome } = await recordPlan(generatePlan(3));
    const { page } = await chromium.open(inspectorHtml(record, template), "#seq=1");
    await press(page, "k");
    await page.getByRole("button", { name: "Run it again as it was" }).click();
    await sees(page, "#compare", new RegExp(`The same run, hash ${outcome.hash}`));
    await page.locator("#compare .close").click();

    await press(page, "e");
    await press(page, "/");
    await page.keyboard.type("appendentries");
    await press(page, "Enter");
    await press(page, "Escape");
    await press(page, "Enter");
    await sees(page, "#details", /AppendEntries/);
    await press(page, "k");
    await page.getByRole("button", { name: "Drop it" }).click();
    await sees(page, "#compare", /drop AppendEntries/);
    await sees(page, "#compare", /The same up to event \d+/);
    await sees(page, "#compare .change", /S\d+ → S\d+ at \d/);
    const packedFork = () => new URLSearchParams(new URL(page.url()).hash).get("fork");
    await expect.poll(packedFork).not.toBeNull();
    const [{ intervention }] = JSON.parse(atob(packedFork()));
    const interventions = [{ seq: intervention.seq, action: { type: "drop" } as const }];
    const { outcome: expected } = await recordPlan({ ...generatePlan(3), interventions });
    await page.locator("#compare").getByRole("button", { name: "To the divergence" }).click();
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Save test" }).click(),
    ]);
    const text = readFileSync(await download.path(), "utf8");
    expect(text).toContain(`Hash of that run: ${expected.hash}`);
    expect(runSavedTest(text, "project", "node")).toMatchObject({
      status: 0,
      output: expect.stringContaining("pass 1"),
    });
  });

  test("a Paxos run is described in Paxos terms, and forks as well", async () => {
    const plan = generatePlan(3, "paxos");
    const { record } = await recordPlan(plan);
    const { page, errors } = await chromium.open(inspectorHtml(record, template), "#seq=1");
    await press(page, "/");
    await page.keyboard.type("accept 1 ballot");
    await press(page, "Enter");
    await press(page, "Escape");
    await press(page, "Enter");
    await sees(page, "#details", /S\d → S\d\s+Accept/);
    expect(await details(page)).toMatch(/entries\s+1·t\d+\.\d+ no-op/);
    await press(page, "k");
    await page.getByRole("button", { name: "Drop it" }).click();
    await sees(page, "#compare", /drop Accept S\d → S\d/);
    await sees(page, "#compare", /The same up to event \d+/);
    expect(errors).toEqual([]);
  });

  test("a click on an operation shows its causal chain, one on a message its content and outcome", async () => {
    const { page } = await chromium.open(inspectorHtml(smallRecord(), template));
    const box = (await page.locator("#timeline").boundingBox())!;
    const x = (ms: number): number => box.x + 64 + ((ms + 1) / 102) * (box.width - 72);
    await page.mouse.click(x(50), box.y + 35);
    await sees(page, "#details", /Client 0: put x "hello"/);
    const stages = await page.locator(".chain li b").allInnerTexts();
    expect([...new Set(stages)]).toEqual(["call", "append", "replicate", "commit", "apply", "reply"]);
    await press(page, "Home");
    await press(page, "/");
    await page.keyboard.type("lost s2");
    await press(page, "Enter");
    await press(page, "Escape");
    await press(page, "Enter");
    await sees(page, "#details", /S0 → S2\s+AppendEntries/);
    expect(await details(page)).toContain("lost at 0.040 s: loss");
    expect(await details(page)).toContain('put x "hello"');
    // The request of the client, halfway between the two lanes and times.
    await press(page, "Escape");
    const serverLane = 52 + (box.height - 56) / 6;
    await page.mouse.click(x(15), box.y + (35 + serverLane) / 2);
    await sees(page, "#details", /c0 → S0\s+Request/);
  });

  test("a record without a plan says why it cannot be forked", async () => {
    const { page } = await chromium.open(inspectorHtml(smallRecord(), template));
    await press(page, "k");
    await sees(page, "#fork", /cannot be forked: its record holds no plan/);
    expect(await page.locator("#to-fork").isHidden()).toBe(true);
    await press(page, "Escape");
  });

  test("strings in a record cannot run as code in the page", async () => {
    const value = '</script><img src=x onerror="window.acted=1"><!-- <b>';
    const { page, errors, requests } = await chromium.open(inspectorHtml(smallRecord(value), template));
    await press(page, "/");
    await page.keyboard.type("put");
    await press(page, "Enter");
    expect(await page.evaluate("window.acted")).toBeUndefined();
    expect(await page.locator("img").count()).toBe(0);
    expect(requests).toEqual([]);
    expect(errors).toEqual([]);
  });

  test("200,000 events load fast, and moving through them is smooth", async () => {
    const { page } = await chromium.open(inspectorHtml(smallRecord(), template));
    // The page's own processor time does not depend on other processes, nor on how long the machine takes to paint.
    const devtools = await page.context().newCDPSession(page);
    await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
    const cpuMsOf = async (metric: string, work: () => Promise<unknown>): Promise<number> => {
      const read = async (): Promise<number> =>
        (await devtools.send("Performance.getMetrics")).metrics.find(({ name }) => name === metric)!.value * 1000;
      const before = await read();
      await work();
      return (await read()) - before;
    };
    const loadMs = await cpuMsOf("ThreadTime", async () => {
      await page.goto(chromium.save(inspectorHtml(longRecord(200_000), template)));
      await sees(page, "#place", /of 200,0/);
    });
    const KEYS = byDepth(12, 60);
    const move = (): Promise<void> =>
      page.evaluate(async (count) => {
        for (let i = 0; i < count; i++) {
          const key = i % 3 === 0 ? "c" : i % 3 === 1 ? "]" : "ArrowRight";
          document.dispatchEvent(new KeyboardEvent("keydown", { key }));
          await new Promise((resolve) => void requestAnimationFrame(resolve));
        }
      }, KEYS);
    const farMs = (await cpuMsOf("ScriptDuration", move)) / KEYS;
    // Painting each step of the zoom would take longer than the moves.
    await page.evaluate(() => {
      for (let i = 0; i < 12; i++) document.dispatchEvent(new KeyboardEvent("keydown", { key: "+" }));
    });
    await drawn(page);
    const nearMs = (await cpuMsOf("ScriptDuration", move)) / KEYS;
    console.log(
      `200,000 events: ${loadMs.toFixed(0)} ms to load, ${farMs.toFixed(1)} and ${nearMs.toFixed(1)} ms of work a frame`,
    );
    expect(Math.min(loadMs, farMs, nearMs)).toBeGreaterThan(0);
    expect(loadMs).toBeLessThan(10_000);
    expect(Math.max(farMs, nearMs)).toBeLessThan(100);
  });
});
