/// <reference lib="dom" />
import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

import { checkLinearizable, clientActor, inspectorHtml, RunRecorder, type RunRecord } from "../../../sim/internal.js";
import type { SimulatedCluster } from "../../../testing/index.js";
import { settingsOf } from "../../../testing/options.js";
import { runOnce } from "../../../testing/run.js";
import { Run } from "../../../tools/visualizer/page/run.js";
import { Visible } from "../../../tools/visualizer/page/timeline/visible.js";
import { failureOf, recordOf, sleep, writeProgram } from "../../testing/helpers.js";
import { Chromium, drawn, press } from "./browser.js";
import { buildPage } from "./bundles.js";
import { smallRecord } from "./records.js";

const MARKUP = "</script><img src=x onerror=alert(1)>";

let chromium: Chromium;
let template: string;

beforeAll(async () => {
  [chromium, template] = await Promise.all([Chromium.start(), buildPage()]);
});
afterEach(() => chromium.closePages());
afterAll(() => chromium?.stop());

const rows = (page: Page): Promise<string[]> => page.locator("#events .what").allTextContents();

/** A worker watches for a job, and fails after it has deleted the store's only key. */
async function failingWorker(cluster: SimulatedCluster): Promise<void> {
  cluster.spawn(
    async (clerk) => {
      for await (const { changes } of clerk.watch("jobs/")) {
        if (changes[0]?.type === "delete") break;
        await clerk.delete("jobs/1");
      }
      throw new Error(`no job is left ${MARKUP}`);
    },
    { name: "worker" },
  );
  await sleep(500);
  await cluster.clerk().put("jobs/1", "paint");
  await sleep(1000);
}

/** A service writes 100,000 lines, and exits with ten requests in flight. Then it starts again. */
function serviceRecord(): RunRecord {
  const recorder = new RunRecorder({ title: "Shop", servers: 3, clients: 2 });
  const web = clientActor(0);
  const user = clientActor(1);
  recorder.programEvent(web, "start", "starts");
  for (let line = 0; line < 100_000; line++) {
    recorder.at(line / 100);
    recorder.output(web, `line ${line}`);
  }
  const sent = Array.from({ length: 10 }, (_, order) => {
    recorder.at(1000 + order);
    recorder.request(web, "served", `POST /orders/${order}`);
    return recorder.request(user, "sent", `POST web:3000/orders/${order}`);
  });
  recorder.at(1020);
  recorder.output(web, MARKUP);
  recorder.programEvent(web, "exit", "exits with code 1");
  for (const request of sent) recorder.callEnds(request, "info", "ECONNRESET");
  recorder.at(1030);
  recorder.programEvent(web, "start", "starts");
  recorder.violation("the test", "an order was lost");
  return { ...recorder.finish({ outcome: { ok: false, text: "an order was lost" } }), clientNames: ["web", "test"] };
}

test("a failure opens on the programs and its text, and the servers unfold on request", async () => {
  const record = recordOf(await failureOf({ seed: 1 }, failingWorker));
  const { page, errors, requests } = await chromium.open(inspectorHtml(record, template));
  expect(await page.locator("#hints").innerText()).toContain(`no job is left ${MARKUP}`);
  expect((await rows(page)).filter((row) => /^worker +(opens|watch sees|ends)/.test(row))).toEqual([
    "worker  opens watch jobs/",
    expect.stringMatching(/^worker +watch sees put jobs\/1 "paint"/),
    expect.stringMatching(/^worker +watch sees delete jobs\/1/),
    "worker  ends watch jobs/",
  ]);
  expect((await rows(page)).join()).not.toMatch(/S\d/);
  expect(await page.locator("#logs").isVisible()).toBe(false);
  expect(await page.locator("#stores").innerText()).toBe("The store is empty at this moment.");

  await page.getByRole("button", { name: "Show servers" }).click();
  await drawn(page);
  expect((await rows(page)).join()).toMatch(/S\d → S\d/);
  expect(await page.locator("#logs").isVisible()).toBe(true);
  await press(page, "s", "Home");
  expect(await page.locator("#status").textContent()).toBe("worker  opens watch jobs/");
  expect([...errors, ...requests]).toEqual([]);
});

/** Nothing handles the rejection of this `next`. */
async function ignoredRejection(cluster: SimulatedCluster): Promise<void> {
  const watch = cluster.clerk().watch("jobs/", { signal: AbortSignal.timeout(100) });
  void watch[Symbol.asyncIterator]().next();
  await sleep(1000);
}

async function failingFollower(cluster: SimulatedCluster): Promise<void> {
  for await (const { values } of cluster.clerk().follow("jobs/")) throw new Error(`there are ${values.size} jobs`);
}

test.each([failingWorker, failingFollower, ignoredRejection])(
  "recording does not change the run of %o",
  async (body) => {
    const settings = settingsOf({}, {});
    const plan = { seed: 1, onlyFaults: undefined };
    const plain = await runOnce(settings, body, plan);
    const recorded = await runOnce(settings, body, plan, { messagesFromMs: 0 });
    expect(plain.failure).toBeDefined();
    expect(String(recorded.failure?.error)).toBe(String(plain.failure?.error));
    expect(recorded.report).toEqual(plain.report);
  },
);

test("overlapping requests get a row each, an exit lasts until the next start, and long output can be searched", async () => {
  const record = serviceRecord();
  const { operations, programs } = new Visible(new Run(record));
  expect(operations.map((lane) => lane.length)).toEqual([10, 10]);
  expect(programs[0]?.down).toEqual([[1020, 1030]]);

  const { page, errors, requests } = await chromium.open(inspectorHtml(record, template));
  expect(await rows(page)).toEqual(
    expect.arrayContaining([
      "web  serves POST /orders/9",
      `web  prints: ${MARKUP}`,
      "web  exits with code 1",
      "test  ends POST web:3000/orders/9 → ECONNRESET, maybe applied",
    ]),
  );
  // On a narrow screen too, only the visible rows of the list are built.
  await page.setViewportSize({ width: 400, height: 800 });
  await press(page, "ArrowLeft");
  expect((await rows(page)).length).toBeLessThan(100);
  expect(await page.locator("#logs").isVisible()).toBe(false);
  await page.locator("#query").fill("line 54321");
  await press(page, "Shift+Enter");
  expect(await page.locator("#status").textContent()).toBe("web  prints: line 54321");
  expect([...errors, ...requests]).toEqual([]);
});

test("plain TCP is shown with its text and its fate, and an unused store is left out", async () => {
  const db = writeProgram(`import net from "node:net"; import { createInterface } from "node:readline";
    net.createServer((socket) => createInterface(socket).on("line", (line) =>
      line === "COMMIT" ? socket.destroy() : socket.write(Buffer.from([0, 1, 255])))).listen(5432);`);
  const web = writeProgram(`import http from "node:http"; import net from "node:net";
    import { setTimeout as sleep } from "node:timers/promises";
    http.createServer(async (_, response) => {
      const socket = net.connect(5432, "db").on("error", () => {});
      for (const line of ["Q\\0\\0SELECT 'é'", "${MARKUP}", "COMMIT", "too late"]) {
        socket.write(line + "\\r\\n");
        await sleep(20);
      }
      console.log("done");
      response.end();
    }).listen(80);`);
  const failure = await failureOf({ seed: 1 }, async (cluster) => {
    await cluster.run(db, { name: "db" }).listening();
    await cluster.run(web, { name: "web" }).listening();
    await fetch("http://web/pay");
    throw new Error("wrong");
  });
  const { page, errors, requests } = await chromium.open(inspectorHtml(recordOf(failure), template));
  expect(await rows(page)).toEqual(
    expect.arrayContaining([
      "web → db  TCP Q·SELECT 'é'",
      `web → db  received: TCP ${MARKUP}`,
      "db → web  TCP (3 bytes)",
      "web → db  lost (connection closed): TCP too late",
    ]),
  );
  expect((await rows(page)).join()).not.toContain("HTTP/1.1");
  expect(await page.locator("#inspector").innerText()).not.toMatch(/store|servers|Clerk/i);
  expect([...errors, ...requests]).toEqual([]);
});

test("a run without programs opens on its servers", async () => {
  const { page } = await chromium.open(inspectorHtml(smallRecord(), template));
  expect(await page.locator("#logs").isVisible()).toBe(true);
  expect(await page.locator("#fold").isVisible()).toBe(false);
});

/** Fails with the diagram of a stale read, long after eight faults. */
async function staleRead(cluster: SimulatedCluster): Promise<void> {
  const worker = cluster.spawn(() => sleep(60_000), { name: "worker" });
  for (let round = 0; round < 8; round++) {
    worker.pause();
    await sleep(100);
    worker.resume();
    await sleep(100);
  }
  for (let i = 0; i < 30; i++) await cluster.clerk().put("k", "v");
  const { explanation } = checkLinearizable([
    { process: 0, type: "invoke", f: "put", key: "k", value: "a rather long value", time: 1 },
    { process: 0, type: "ok", f: "put", key: "k", time: 2 },
    { process: 1, type: "invoke", f: "get", key: "k", time: 3 },
    { process: 1, type: "ok", f: "get", key: "k", value: null, time: 4 },
  ]);
  throw new Error(explanation);
}

test.each([1280, 360])("at %i px, the first screen links to the faults, and a diagram does not wrap", async (width) => {
  const record = recordOf(await failureOf({ seed: 1 }, staleRead));
  const { page, errors } = await chromium.open(inspectorHtml(record, template), "", {
    viewport: { width, height: 700 },
  });
  const links = page.locator("#faults a");
  const last = (await links.last().boundingBox())!;
  expect(last.y + last.height).toBeLessThan(700);
  const lines = await page
    .locator(".diagram")
    .evaluate((pre) => pre.clientHeight / parseFloat(getComputedStyle(pre).lineHeight));
  expect(Math.round(lines)).toBe(2);

  await page.getByText("2 earlier").click();
  await expect.poll(() => links.count()).toBe(9);
  expect(await links.first().innerText()).toMatch(/^[\d.]+ s: .*worker.*, for 0.100 s$/);
  await links.first().click();
  const run = new Run(record);
  await expect.poll(() => page.evaluate("location.hash")).toBe(`#view=timeline&event=${run.faults[0]!.began}`);
  expect(await page.locator("#status").textContent()).toMatch(/^fault: .*worker/);
  await links.last().click();
  expect(await page.locator("#status").textContent()).toMatch(/^FAILURE/);
  expect(errors).toEqual([]);
});
