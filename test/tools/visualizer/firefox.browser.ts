import { expect, test } from "vitest";

import { readLesson, rehearse } from "../../../tools/visualizer/index.js";
import { Firefox } from "./firefox.js";
import { playPage } from "./stage.js";

test("in Firefox, a lesson plays as under Node, and a crash and a fork survive a reload", async () => {
  const tab = await Firefox.open(await playPage(), "#lesson=write");
  const textOf = (selector: string) => () => tab.evaluate(`document.querySelector("${selector}")?.textContent ?? ""`);
  const address = () => tab.evaluate("location.hash");
  const press = (label: string) => tab.click(`//button[normalize-space() = "${label}"]`);

  const lesson = readLesson("write");
  const { run, moments } = await rehearse(lesson);
  await expect.poll(textOf("#stage-lesson")).toContain(lesson.title);
  for (let i = 0; i < 2; i++) await tab.click('//button[@aria-label = "Faster"]');
  await expect.poll(textOf("#stage-lesson")).toContain(lesson.steps[0]!.question);
  await expect.poll(address).toContain(`ms=${run.timeAt(moments[0]!)}&event=${moments[0]}`);
  await expect.poll(textOf("#stage-logs")).toContain("no-op");

  await tab.click('//*[starts-with(@aria-label, "S2, ")]');
  await press("Crash");
  await expect.poll(textOf(".server.down")).toContain("S2");
  await tab.reload();
  await expect.poll(textOf(".server.down")).toContain("S2");

  await press("Timeline");
  await press("Fork here");
  await press("Crash it");
  await expect.poll(address).toContain("fork=");
  await tab.reload();
  await expect.poll(textOf("#compare")).toContain("crash S0");
  expect(tab.errors).toEqual([]);
});
