/// <reference lib="dom" />
import { expect, onTestFinished, test } from "vitest";

import { gradeJunit } from "../../../tools/cli/grade-formats.js";
import { Chromium } from "../visualizer/browser.js";

// Node has no XML parser.
test("an XML parser reads junit.xml, whatever a hand-in is called or has thrown", async () => {
  const name = `Zoë <"O'Neil"> & ]]>`;
  const score = { points: 0, maxPoints: 5 };
  const tests = [{ title: "one", status: "failed", message: `${name}\0\u001b\ud800\uffff`, ...score }] as const;
  const parts = [{ part: "2A", shipped: [], tests, ...score }] as const;
  const xml = gradeJunit([{ name, path: name, status: "graded", parts, ...score }]);
  const chromium = await Chromium.start();
  onTestFinished(() => chromium.stop());
  const { page } = await chromium.open("");
  const found = await page.evaluate((text) => {
    const parsed = new DOMParser().parseFromString(text, "application/xml");
    return {
      error: parsed.querySelector("parsererror")?.textContent,
      suite: parsed.querySelector("testsuite")?.getAttribute("name"),
      message: parsed.querySelector("testcase > failure")?.getAttribute("message"),
    };
  }, xml);
  expect(found).toEqual({ error: undefined, suite: `${name}.2A`, message: expect.stringContaining(name) });
});
