import { expect, onTestFinished, test } from "vitest";

import { TestNodes } from "../../harness/process/nodes.js";
import { Chromium } from "../visualizer/browser.js";

test("the status page shows the nodes of a running cluster, and then that one is down", async () => {
  const chromium = await Chromium.start();
  onTestFinished(() => chromium.stop());
  const nodes = await TestNodes.start(3, { httpPort: 0 });
  const { host, port } = nodes.all[0]!.httpAddress!;
  const { page, errors } = await chromium.open("");
  await page.goto(`http://${host}:${port}/`);
  expect(errors).toEqual([]);
  await expect.poll(() => page.textContent("#nodes")).toContain("follower");
  await expect.poll(() => page.textContent("#transfer")).toContain("npx kvraft transfer --nodes 1=");
  const colorsOf = (selector: string): Promise<string[]> =>
    page.evaluate(`[...document.querySelectorAll("${selector}")].map((each) => getComputedStyle(each).color)`);
  const [neutral] = await colorsOf("body");
  await expect.poll(() => colorsOf(".role")).toEqual([neutral, neutral, neutral]);

  await nodes.stop(3);
  await expect.poll(() => page.isVisible("#alarm")).toBe(true);
  await expect.poll(() => page.textContent("#findings")).toMatch(/node 3/i);
  // A finding can name node 3 while it still answers, as in an election. A later refresh shows it as down.
  const [bad] = await colorsOf("#alarm");
  await expect.poll(() => colorsOf(".role")).toEqual([neutral, neutral, bad]);
  expect(errors).toEqual([]);
});
