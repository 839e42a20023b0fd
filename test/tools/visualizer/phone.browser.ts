/// <reference lib="dom" />
import type { Locator } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

import { lessonNames, readLesson } from "../../../tools/visualizer/index.js";
import { Chromium, drawn, press } from "./browser.js";
import { forkByCrash, playPage, server } from "./stage.js";

let chromium: Chromium;
let html: string;

beforeAll(async () => {
  chromium = await Chromium.start();
  html = await playPage();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

/**
 * Whether the element is on the screen from its top to its bottom, with nothing over it. Playwright's own checks scroll
 * first.
 */
function isOnScreen(locator: Locator): Promise<boolean> {
  return locator.evaluate((element) => {
    const { x, width, top, bottom } = element.getBoundingClientRect();
    return [top + 2, bottom - 2].every((y) => element.contains(document.elementFromPoint(x + width / 2, y)));
  });
}

test.each([
  ...lessonNames().map((name) => ({ name, width: 390, height: 664 })),
  { name: "figure-8", width: 320, height: 500 },
  { name: "moving-shard", width: 667, height: 320 },
  { name: "lost-reply", width: 844, height: 340 },
])("$name can be played to its end at $width x $height, without scrolling", async ({ name, width, height }) => {
  const device = { viewport: { width, height }, isMobile: true, hasTouch: true };
  const { page, errors } = await chromium.open(html, `#lesson=${name}`, device);
  const lesson = page.locator("#stage-lesson");
  const tap = async (label: string): Promise<void> => {
    const button = page.getByRole("button", { name: label, exact: true });
    await button.waitFor();
    expect(await isOnScreen(button), label).toBe(true);
    const box = (await button.boundingBox())!;
    await page.touchscreen.tap(box.x + box.width / 2, box.y + box.height / 2);
  };
  await lesson.waitFor();
  for (let i = 0; i < 3; i++) await tap("Faster");

  const { steps } = readLesson(name);
  for (const [i, { caption, question, answer }] of steps.entries()) {
    await lesson.getByText(caption).waitFor();
    await drawn(page);
    expect(await isOnScreen(lesson.getByText(caption)), caption).toBe(true);
    const pictureTop = (await page.locator("#picture").boundingBox())!.y;
    expect(pictureTop).toBeGreaterThanOrEqual(0);
    for (const server of await page.locator("#picture .server .body").all()) {
      const { y, height: diameter } = (await server.boundingBox())!;
      if (height > width) expect(y + diameter).toBeLessThan((await lesson.boundingBox())!.y);
      expect(y).toBeGreaterThan(pictureTop);
    }
    for (const label of await page.locator("#picture .server .role:visible").all()) {
      const { left, right, bottom } = await label.evaluate((text) => text.getBoundingClientRect().toJSON());
      const picture = (await page.locator("#picture").boundingBox())!;
      expect(left, caption).toBeGreaterThanOrEqual(picture.x);
      expect(right, caption).toBeLessThanOrEqual(picture.x + picture.width);
      expect(bottom, caption).toBeLessThanOrEqual(picture.y + picture.height);
    }
    if (question !== undefined && answer !== undefined) {
      if (height >= 664) expect(await isOnScreen(lesson.getByText(question)), question).toBe(true);
      await tap("Show the answer");
      expect(await isOnScreen(lesson.getByText(answer)), answer).toBe(true);
    }
    if (i === steps.length - 1) {
      await page.locator(".scroller").evaluate((logs) => logs.scrollIntoView());
      expect(await isOnScreen(page.locator(".scroller")), "the logs, after scrolling").toBe(true);
      await lesson.evaluate((box) => box.scrollIntoView());
    }
    await tap(i < steps.length - 1 ? "Continue" : "Finish");
  }
  await page.getByRole("heading", { name: "Lessons" }).waitFor();
  expect(errors).toEqual([]);
});

test("every control is reachable at a width of 390 px", async () => {
  const { page } = await chromium.open(html, "#servers=5&seed=1&ms=3000");
  await server(page, /leader/).waitFor();
  const CONTROLS = ":is(button, select, input)";
  const onDesktop = await page.locator(`#stage ${CONTROLS}:visible`).count();
  await page.setViewportSize({ width: 390, height: 664 });
  await drawn(page);
  expect(await page.locator(`#stage ${CONTROLS}:visible`).count()).toBe(onDesktop);

  const expectReachable = async (within: string): Promise<void> => {
    const cutOff = await page.locator(`${within} ${CONTROLS}:visible`).evaluateAll((controls) =>
      controls.flatMap((control) => {
        const { left, right } = control.getBoundingClientRect();
        return left < 0 || right > innerWidth ? [control.outerHTML] : [];
      }),
    );
    expect(cutOff).toEqual([]);
  };
  await expectReachable("#stage");
  for (const target of await page.locator("#picture :is(.server, .link)").all()) {
    await target.dispatchEvent("click");
    await expectReachable("#stage-menu");
    await press(page, "Escape");
  }

  await press(page, "t");
  await forkByCrash(page);
  await expectReachable("#inspector");
  for (const key of ["k", "?"]) {
    await press(page, key);
    await expectReachable("dialog[open]");
    await press(page, "Escape");
  }
});

test("a lesson's question can be shared from a phone", async () => {
  const { page } = await chromium.open(html, "#lesson=first-election", { viewport: { width: 390, height: 664 } });
  await page.getByText("How does the cluster get one?").waitFor();
  expect(await page.getByRole("button", { name: "Share" }).count()).toBe(1);
  await page.getByRole("button", { name: "Share" }).click();
  await page
    .locator("#toast")
    .getByText(/link|address/)
    .waitFor();
  // A hit test skips an element that ignores the pointer.
  await page.addStyleTag({ content: "#toast { pointer-events: auto }" });
  expect(await isOnScreen(page.locator("#toast"))).toBe(true);
  const toast = (await page.locator("#toast").boundingBox())!;
  const lesson = (await page.locator("#stage-lesson").boundingBox())!;
  expect(toast.y + toast.height, "the message is above the lesson").toBeLessThan(lesson.y);
});
