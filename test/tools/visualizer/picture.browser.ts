/// <reference lib="dom" />
import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

import { Chromium, drawn, press } from "./browser.js";
import { choose, doing, follow, forkByCrash, playPage, server, time } from "./stage.js";

let chromium: Chromium;
let html: string;

beforeAll(async () => {
  chromium = await Chromium.start();
  html = await playPage();
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

/** In the run of three servers with seed 2, S0 leads at this event, which comes at 2.3 s. */
const SEQ = 370;
const RUN = "#servers=3&seed=2";

const putting = (key: string, value: string, seq = SEQ): [number, object] => [
  seq,
  { type: "operation", client: 2, kind: "put", key, value },
];
const labelsOf = (page: Page): Promise<string[]> => page.locator("#stage-logs tr:nth-child(2) .label").allInnerTexts();

test("an entry shows all its writes in full, and the stores show all keys", async () => {
  const writes = [
    putting("k", "1"),
    putting("k", "2"),
    putting("my key", "hello"),
    putting("a", "3"),
    putting("b", "4"),
  ];
  const { page } = await chromium.open(html, `${RUN}&ms=3500&${doing(...writes)}`);
  await server(page, /leader/).waitFor();
  expect((await labelsOf(page)).join(" ")).toContain("k=1 k=2 my key=hello a=3 b=4");
  const keys = await page.locator("#stage-stores th[scope=row]").allInnerTexts();
  expect(keys).toEqual(expect.arrayContaining(["a", "b", "k", "my key", "x"]));
  const cutOff = await page
    .locator("#stage table :is(.label, th)")
    .evaluateAll((all) => all.filter((each) => each.scrollWidth > each.clientWidth).map((each) => each.textContent));
  expect(cutOff).toEqual([]);
});

test("an entry shows quotes and backslashes as the stores do", async () => {
  const { page } = await chromium.open(html, `${RUN}&ms=3500&${doing(putting('a "b', "c"), putting("d", 'e"\\'))}`);
  await server(page, /leader/).waitFor();
  expect((await labelsOf(page)).join(" ")).toContain('a "b=c d=e"\\');
});

test("a fork's panel dates the divergence at the change, and a fork of the fork keeps the cursor", async () => {
  const { page } = await chromium.open(html, `${RUN}&ms=3500`);
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  const [changed, diverged] = (await page.locator("#compare").innerText()).match(/at [\d.]+ s/g) ?? [];
  expect(diverged).toBe(changed);

  await press(page, "e");
  const cursor = page.locator("#details small");
  const elected = await cursor.innerText();
  await forkByCrash(page);
  await drawn(page);
  expect(await page.locator("#compare .change").count()).toBe(2);
  expect(await cursor.innerText()).toBe(elected);
});

test("both views say how many keys they leave out", async () => {
  const writes = Array.from({ length: 45 }, (_, i) => putting(`k${i}`, "1"));
  const { page } = await chromium.open(html, `${RUN}&ms=3500&${doing(...writes)}`);
  await server(page, /leader/).waitFor();
  const [more] = /and \d more keys are not/.exec(await page.locator("#stage-stores").innerText()) ?? [];
  expect(more).toBeDefined();
  await press(page, "t");
  expect(await page.locator("#stores").innerText()).toContain(more);
});

test("the uncommitted entries of a cut-off leader are counted, and scrolling reaches them", async () => {
  const links = [1, 2].flatMap((other) => [
    [0, other],
    [other, 0],
  ]);
  const actions = doing([SEQ, { type: "cut", links }], putting("lost", "1"));
  const { page } = await chromium.open(html, `${RUN}&ms=12000&${actions}`);
  await server(page, /^S0, leader/).waitFor();
  const row = page.locator("#stage-logs tr", { hasText: "S0" });
  const uncommitted = row.locator("td .entry.open");
  expect(await uncommitted.count()).toBeGreaterThan(0);
  expect(await row.locator("th").innerText()).toMatch(new RegExp(`^S0\\s*${await uncommitted.count()}$`));

  const isInView = (entry: typeof row): Promise<boolean> =>
    entry.evaluate((each) => {
      const { x, y, width, height } = each.getBoundingClientRect();
      return each.contains(document.elementFromPoint(x + width / 2, y + height / 2));
    });
  expect(await isInView(row.locator("th"))).toBe(true);
  expect(await isInView(page.locator("#stage-logs tr:last-child .entry").last())).toBe(true);
  await uncommitted.first().evaluate((entry) => entry.scrollIntoView({ inline: "center" }));
  expect(await isInView(uncommitted.first())).toBe(true);
});

test("no panel keeps the data of the link that was open before", async () => {
  const linkOf = (value: string): string => `${RUN}&ms=3000&${doing(putting("k", value))}`;
  const { page } = await chromium.open(html, linkOf("one"));
  await page.locator("#stage-stores").getByText("one").first().waitFor();
  await press(page, "v");
  await follow(page, linkOf("two"));
  await expect.poll(() => page.locator("#stage aside").innerText()).toContain("two");
  expect(await page.locator("#stage aside").innerText()).not.toContain("one");
  expect(await page.locator("dialog[open]").count()).toBe(0);

  await press(page, "t");
  await follow(page, linkOf("one"));
  await page.locator("#stage-stores").getByText("one").first().waitFor();
});

test("a search counts and finds the events of the fork", async () => {
  const { page } = await chromium.open(html, `${RUN}&ms=2000`);
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await page.getByLabel("Search the events").fill("by hand");
  await page.getByText("0 found").waitFor();
  await forkByCrash(page);
  expect(await page.locator("#found").innerText()).toBe("1 found");
  await press(page, "Home", "n");
  expect(await page.locator("#details").innerText()).toContain("by hand");
});

test("a fork keeps the times of later actions, and says that it leaves out later changes of messages", async () => {
  const actions = doing(putting("a", "1", 700), putting("b", "2", 1100), [1500, { type: "drop" }]);
  const { page } = await chromium.open(html, `${RUN}&ms=2000&${actions}`);
  await server(page, /leader/).waitFor();
  await press(page, "t");
  const timesOfActions = async (): Promise<string[]> => {
    await page.getByLabel("Search the events").fill("by hand put");
    await page.getByText("2 found").waitFor();
    await page.locator("#timeline").focus();
    await press(page, "Home");
    const times: string[] = [];
    for (let i = 0; i < 2; i++) {
      await press(page, "n");
      times.push(await page.locator("#details small").innerText());
    }
    return times;
  };
  const before = await timesOfActions();
  for (const earlier of [
    ["Home", "c"],
    ["Home", "c", "c"],
  ]) {
    await press(page, ...earlier);
    await forkByCrash(page);
    expect(await timesOfActions()).toEqual(before);
  }
  expect(await page.locator("#compare").innerText()).toContain("without the later changes to single messages");
});

test("the live picture of a fork shows when its partition heals", async () => {
  const cut = {
    type: "cut",
    links: [
      [0, 1],
      [1, 0],
    ],
    forMs: 500,
  };
  const { page } = await chromium.open(html, `${RUN}&ms=2600&${doing([SEQ, cut])}`);
  await server(page, /^Link between S0 and S1, cut/).waitFor({ state: "attached" });
  await page.getByLabel("Time", { exact: true }).fill("3000");
  await drawn(page);
  expect(await page.locator("#picture .link.cut").count()).toBe(0);
});

test("the captions of two runs side by side overprint no other text", async () => {
  const { page } = await chromium.open(html, `${RUN}&ms=2000`);
  await server(page, /leader/).waitFor();
  await press(page, "t");
  await forkByCrash(page);
  await page.getByRole("button", { name: "Side by side" }).click();
  await drawn(page);
  const texts = await page.evaluate(async () => {
    const context = document.querySelector<HTMLCanvasElement>("#timeline")!.getContext("2d")!;
    const boxes: { text: string; left: number; right: number; y: number }[] = [];
    context.fillText = (text, x, y) => {
      const { actualBoundingBoxLeft: before, actualBoundingBoxRight: after } = context.measureText(text);
      boxes.push({ text, left: x - before, right: x + after, y: y + context.getTransform().f });
    };
    document.dispatchEvent(new KeyboardEvent("keydown", { key: "0" }));
    await new Promise((resolve) => void requestAnimationFrame(resolve));
    return boxes;
  });
  const captions = texts.filter(({ text }) => text === "fork" || text === "original");
  expect(captions).toHaveLength(2);
  for (const { left, right, y, text } of captions) {
    const near = texts.filter((other) => other.left < right && left < other.right && Math.abs(other.y - y) < 11);
    expect(near.map((other) => other.text)).toEqual([text]);
  }
});

test.each(["light", "dark"] as const)("the verdict has a contrast of at least 4.5 (%s)", async (colorScheme) => {
  const { page } = await chromium.open(html, `${RUN}&ms=2000`, { colorScheme });
  const luminanceOf = async (selector: string, property: string): Promise<number> => {
    const color = await page.locator(selector).evaluate((each, name) => getComputedStyle(each)[name], property);
    // This is the formula of WCAG 2.
    const [red, green, blue] = color.match(/\d+/g).map((byte: string) => ((Number(byte) / 255 + 0.055) / 1.055) ** 2.4);
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
  };
  const pair = [
    await luminanceOf("#stage-verdict.good", "color"),
    await luminanceOf("#stage header", "backgroundColor"),
  ];
  expect(Math.max(...pair) / Math.min(...pair)).toBeGreaterThanOrEqual(4.5);
});

test("the picture does not show the healing with which the timeline ends", async () => {
  const { page } = await chromium.open(html, "#ms=3000");
  await choose(page, /leader/, "Crash");
  await server(page, /down/).waitFor();
  await press(page, "t", "End", "p");
  expect(await time(page)).toBeLessThanOrEqual(20);
  expect(await server(page, /down/).count()).toBe(1);
  expect(await page.locator("#toast").textContent()).toContain("final checks");
  await expect.poll(() => page.getByLabel("Time", { exact: true }).getAttribute("max")).toBe("40000");
  expect(await server(page, /down/).count()).toBe(1);
});

test("the timeline of Paxos speaks of ballots", async () => {
  const { page } = await chromium.open(html, "#engine=paxos&ms=3000");
  await server(page, /leader/).waitFor();
  const texts = await page.evaluateHandle(() => {
    const all: string[] = [];
    CanvasRenderingContext2D.prototype.fillText = (text) => void all.push(text);
    return all;
  });
  await press(page, "t", "E");
  const shown = [...(await texts.jsonValue()), await page.locator("#events").innerText()].join("\n");
  expect(shown).not.toMatch(/term \d/);
  expect(shown).toMatch(/^ballot \d\.\d$/m);
});
