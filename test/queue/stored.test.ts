// The keys of a queue are stored data. The fixture has those that 0.14.0 wrote, with a task in each state. Every later
// release must go on from them, so never edit it.

import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

import { openQueue } from "../../queue/index.js";
import { deadLettersOf, queueStory } from "./story.js";

const FIXTURE = new URL("../fixtures/queue/0.14.0.json", import.meta.url);

test("a worker goes on from the keys of 0.14.0", () =>
  queueStory(async ({ kv, sleep }) => {
    for (const [key, value] of Object.entries(JSON.parse(readFileSync(FIXTURE, "utf8")))) await kv.put(key, value);
    const queue = openQueue<string>(kv, "acme/mail");
    expect(await queue.counts()).toEqual({ ready: 3, delayed: 1, running: 0, dead: 1 });
    expect(await queue.add("again", { id: "order/7" })).toBe(false);
    const [letter] = await deadLettersOf(queue);
    expect(letter).toMatchObject({ data: "buried", attempt: 2, error: "Error: bounced" });

    const runs = {};
    const worker = queue.work(({ data, id, attempt }) => void (runs[data] = [id, attempt]));
    await queue.retry(letter.key);
    await sleep(2000);
    await worker.close();
    expect(runs).toEqual({
      claimed: [expect.stringMatching(/^\w+$/), 2],
      failed: [expect.stringMatching(/^\w+$/), 2],
      waiting: ["order/7", 1],
      buried: [letter.id, 1],
    });
    expect(await queue.counts()).toEqual({ ready: 0, delayed: 1, running: 0, dead: 0 });
  }));
