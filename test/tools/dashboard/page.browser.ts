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

test("the status page confirms a copy, and marks its data as old while its node is frozen", async () => {
  const chromium = await Chromium.start();
  onTestFinished(() => chromium.stop());
  const nodes = await TestNodes.start(3, { httpPort: 0 });
  const [own, ...others] = nodes.all.map(({ httpAddress }) => `${httpAddress!.host}:${httpAddress!.port}`);
  const { page } = await chromium.open("", "", { permissions: ["clipboard-write"] });
  await page.goto(`http://${own}/`);
  const roles = async (): Promise<string[]> => (await page.locator(".role").allInnerTexts()).toSorted();
  await expect.poll(roles).toEqual(["follower", "follower", "leader"]);
  // A change of the leader changes the command, and resets the button.
  const copy = (): Promise<string | null> => page.click("#copy").then(() => page.textContent("#copy"));
  await expect.poll(copy).toBe("Copied");

  // A frozen node accepts requests, and never answers them.
  await page.route("**/report", () => {});
  await expect.poll(() => page.title()).toBe("Out of date · kvraft");
  expect((await roles()).filter((role) => !role.startsWith("was "))).toEqual([]);
  expect(await page.textContent("#summary")).toMatch(/^The data below is from \d/);
  // The old table cannot follow a choice of another group.
  expect(await page.isDisabled("#group")).toBe(true);
  const findings = await page.textContent("#findings");
  for (const other of others) expect(findings).toContain(`serves its page on ${other}`);

  await page.unrouteAll();
  await expect.poll(roles).toEqual(["follower", "follower", "leader"]);
  expect(await page.locator(".stale").count()).toBe(0);
  expect(await page.isDisabled("#group")).toBe(false);
});
