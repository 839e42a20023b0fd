// Steps that a user takes in the visualizer's animated view, for the browser tests.

/// <reference lib="dom" />
import type { Page } from "playwright-core";

import { lessonNames, readLesson, stageHtml } from "../../../tools/visualizer/index.js";
import { press } from "./browser.js";
import { buildPage } from "./bundles.js";

/** Returns the page that `kvraft play` writes. */
export async function playPage(): Promise<string> {
  const lessons = Object.fromEntries(lessonNames().map((name) => [name, readLesson(name)]));
  return stageHtml({ lessons }, await buildPage());
}

export const server = (page: Page, words: RegExp): ReturnType<Page["locator"]> =>
  page.getByRole("button", { name: words });
export const narration = (page: Page): Promise<string> => page.locator("#narration").innerText();
export const time = async (page: Page): Promise<number> =>
  Number.parseFloat(await page.locator("#stage-time").innerText());

/** Steps from one thing to the next until the story says this. */
export async function stepTo(page: Page, words: RegExp): Promise<void> {
  for (let steps = 0; steps < 200; steps++) {
    if (words.test(await narration(page))) return;
    await press(page, "ArrowRight");
  }
  throw new Error(`the story never says ${words}; at last it was "${await narration(page)}"`);
}

/**
 * Pauses the page once it plays, and steps back before `seconds`. A busy machine may have played past the next things
 * by then.
 */
export async function rewind(page: Page, seconds: number): Promise<void> {
  await server(page, /^Pause$/).waitFor();
  do await press(page, "ArrowLeft");
  while ((await time(page)) >= seconds);
}

/** At the slowest speed, little happens while a test waits for a core. */
export async function slowly(page: Page): Promise<void> {
  for (let i = 0; i < 2; i++) await press(page, "-");
}

/** Presses something and picks a line of its menu. */
export async function choose(page: Page, words: RegExp, line: string): Promise<void> {
  await server(page, words).first().focus();
  await press(page, "Enter");
  await page.getByRole("menuitem", { name: line }).click();
}

/** Writes a key with the form, and waits until the changed run plays. */
export async function put(page: Page, key: string, value: string): Promise<void> {
  await page.getByLabel("Key", { exact: true }).fill(key);
  await page.getByLabel("Value").fill(value);
  await page.getByRole("button", { name: "Ask", exact: true }).click();
  await server(page, /^Pause$/).waitFor();
}

/** Returns the parameter of an address that holds these actions, each with the number of the event that it follows. */
export const doing = (...actions: [seq: number, action: object][]): string =>
  `do=${encodeURIComponent(btoa(JSON.stringify(actions)))}`;

export const hashOf = (page: Page): Promise<string> => page.evaluate(() => location.hash);

/** Opens a link in the same tab. */
export async function follow(page: Page, hash: string): Promise<void> {
  await page.evaluate((to) => void (location.hash = to), hash);
}

/** Forks the run that the timeline shows, by a crash of the leader at the cursor. */
export async function forkByCrash(page: Page): Promise<void> {
  await page.getByRole("button", { name: "Fork here" }).click();
  await page.getByRole("button", { name: "Crash it" }).click();
  await page.locator("#compare").getByText("The same up to event").waitFor();
}
