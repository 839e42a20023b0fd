/// <reference lib="dom" />
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";

import { makeRaft } from "../../../examples/minimal/raft.js";
import { inspectorHtml } from "../../../sim/internal.js";
import { termColor, themeOf } from "../../../tools/visualizer/page/theme.js";
import type { Lab } from "../../../tools/labs/lab.js";
import { recordOf } from "../../../tools/labs/reports/recording.js";
import { runTest } from "../../../tools/labs/run.js";
import { suite2B } from "../../../tools/labs/suites/2b.js";
import { studentOf } from "../labs/student-variants.js";
import { Chromium, drawn } from "./browser.js";
import { buildPage } from "./bundles.js";

let chromium: Chromium;
let page: Page;

beforeAll(async () => {
  chromium = await Chromium.start();
  const labTest = suite2B.tests.find(({ title }) => title.startsWith("basic agreement"))!;
  let lab!: Lab;
  await runTest(labTest, studentOf(makeRaft), { seed: 1, time: "virtual", onLab: (its) => (lab = its) });
  const record = recordOf(lab.journal!, { title: labTest.title, seed: 1, replay: "", text: "no agreement" });
  const laptop = { viewport: { width: 1366, height: 768 } };
  ({ page } = await chromium.open(inspectorHtml(record, await buildPage()), "", laptop));
});
afterAll(() => chromium?.stop());

/** Returns the texts of the elements that do not show all of their content. */
function cutOff(selector: string): Promise<(string | null)[]> {
  return page
    .locator(selector)
    .evaluateAll((all) =>
      all
        .filter((each) => each.scrollWidth > each.clientWidth || each.scrollHeight > each.clientHeight)
        .map((each) => each.textContent),
    );
}

test("on a laptop, the list of events shows a lab's messages whole", async () => {
  const seen: string[] = [];
  const list = page.locator("#events");
  const { scrollHeight, clientHeight } = await list.evaluate((box) => ({
    scrollHeight: box.scrollHeight,
    clientHeight: box.clientHeight,
  }));
  for (let top = 0; top < scrollHeight; top += clientHeight) {
    await list.evaluate((box, y) => box.scrollTo(0, y), top);
    await drawn(page);
    expect(await cutOff("#events .row, #events .what")).toEqual([]);
    seen.push(...(await page.locator("#events .what").allTextContents()));
  }
  expect(seen).toContainEqual(expect.stringMatching(/received: RequestVote \{.*lastLogTerm: 0\}$/));
  expect(seen).toContainEqual(expect.stringMatching(/received: AppendEntries \{.*entries: \[\{.*\}$/));
  expect(await cutOff("#legend, #moves, #logs")).toEqual([]);
});

test("the newest applied command comes first, where a narrow panel shows it", async () => {
  const cells = await page.locator("#applied tr").first().locator("td").allTextContents();
  expect(cells.map((text) => parseInt(text))).toEqual([3, 2, 1]);
});

/** Converts "#rrggbb" to the form of a computed style. */
function rgbOf(hex: string): string {
  return `rgb(${[...Buffer.from(hex.slice(1), "hex")].join(", ")})`;
}

function symbolOf(label: string): Promise<string> {
  const symbol = page.locator("#legend span", { hasText: label }).locator("i");
  return symbol.evaluate((each) => `${getComputedStyle(each).background} ${getComputedStyle(each).borderColor}`);
}

test.each(["dark", "light"] as const)("the %s legend gives colours to terms, not to roles", async (colorScheme) => {
  await page.emulateMedia({ colorScheme });
  const theme = themeOf(colorScheme === "dark");
  for (const role of ["leader", "candidate", "follower"]) {
    const symbol = await symbolOf(role);
    expect(theme.terms.filter((color) => symbol.includes(rgbOf(color)))).toEqual([]);
  }
  const terms = await symbolOf("by term");
  for (const term of [1, 2, 3]) expect(terms).toContain(rgbOf(termColor(theme, term)));
});
