// @module-tag slow
// Runs the code of docs/use/queue.md as it is printed.

import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

import { openQueue, TaskError } from "../../queue/index.js";
import { EMPTY, queueStory, range } from "./story.js";

const page = readFileSync(new URL("../../docs/use/queue.md", import.meta.url), "utf8");
const AsyncFunction = (async () => {}).constructor;

const blocksIn = (text: string): string[] => [...text.matchAll(/```js\n(.*?)```/gs)].map(([, code]) => code);
const run = (code: string, scope: object) =>
  AsyncFunction(...Object.keys(scope), code.replace(/^import .*$/gm, ""))(...Object.values(scope));

test("the guide's steps are one program", () =>
  queueStory(async ({ cluster, kv, sleep }) => {
    const lines = [];
    const code = blocksIn(page.slice(0, page.indexOf("## Recipes"))).join("await sleep(1000);\n");
    const console = { log: (line) => lines.push(line) };
    const fetch = async () => ({ ok: false, status: 404 });
    let shutDown;
    const process = { once: (_, listener) => (shutDown = listener) };
    await run(code, { openQueue, TaskError, openStore: () => cluster.clerk(), console, sleep, fetch, process });
    await shutDown();
    expect(await openQueue(kv, "acme/mail").counts()).toEqual(EMPTY);
    expect(lines).toEqual([
      expect.stringMatching(/^attempt 1 of task \w+: sending to ada@example.com$/),
      "attempt 1 of task welcome-7: sending to eve@example.com",
      "gave up on order-7: TaskError: HTTP 404",
      { ...EMPTY, delayed: 1 },
    ]);
    expect(await kv.get("acme/balances/7")).toBe("500");
  }));

/**
 * Runs a recipe with a `send` that takes 20 ms, adds tasks to a queue, and returns the times at which each was sent.
 */
async function follow(recipe: string, name: string, tasks: object[], forMs = 25_000) {
  const sent = [];
  await queueStory(async ({ cluster, kv, sleep }) => {
    sent.length = 0;
    const send = ({ data }) => (sent.push({ ...data, atMs: Date.now() }), sleep(20));
    const [code] = blocksIn(page.slice(page.indexOf(`**${recipe}.**`)));
    const clerk = cluster.clerk();
    const mail = openQueue(clerk, "acme/mail");
    if (!code.includes("send")) mail.work(send);
    await run(forMs === 25_000 ? code : code.replace("0 7 * * *", "*/10 * * * * *"), {
      openQueue,
      kv: clerk,
      mail,
      send,
      sleep: (ms) => sleep(ms),
    });
    await Promise.all(tasks.map((task) => openQueue(kv, name).add(task)));
    await sleep(forMs);
  });
  return sent;
}

test("priorities: the urgent queue runs many tasks at a time", async () => {
  const sent = await follow(
    "Priorities",
    "acme/urgent",
    range(16).map((n) => ({ n })),
  );
  expect(sent).toHaveLength(16);
  expect(sent.at(-1).atMs - sent[0].atMs).toBeLessThan(100);
});

test("groups: one customer's tasks do not overlap, and hold up no other customer", async () => {
  const sent = await follow("Groups", "acme/mail", [...range(20).map(() => ({ to: "ada" })), { to: "bob" }]);
  const ada = sent.filter(({ to }) => to === "ada");
  expect(ada.slice(1).filter(({ atMs }, i) => atMs - ada[i].atMs >= 20)).toHaveLength(19);
  expect(sent.findIndex(({ to }) => to === "bob")).toBeLessThan(4);
});

test("rate limits: each task is sent, and ten in a second", async () => {
  const sent = await follow(
    "Rate limits",
    "acme/mail",
    range(50).map((n) => ({ n })),
  );
  expect(new Set(sent.map(({ n }) => n)).size).toBe(50);
  expect(sent.at(-1).atMs - sent[0].atMs).toBeGreaterThan(3000);
});

test("flows: an order adds its mail", async () => {
  expect(await follow("Flows", "acme/orders", [{ email: "ada" }])).toMatchObject([{ to: "ada" }]);
});

test("cron: each period adds one task", async () => {
  expect(await follow("Cron", "acme/mail", [], 30_500)).toHaveLength(3);
});
