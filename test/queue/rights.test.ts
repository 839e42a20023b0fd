// @module-tag slow
// An ordinary user over TLS, with the rights that the guide states.

import { setTimeout as sleep } from "node:timers/promises";

import { expect, onTestFinished, test } from "vitest";

import { openQueue } from "../../queue/index.js";
import { connect } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { until } from "../harness/waiting.js";
import { Authority } from "../transport/certificates.js";
import { deadLettersOf, EMPTY, NAME, QUIET, tasksOf, untilDrained } from "./story.js";

test("a worker reports the right that it lacks, and works once it has it", async () => {
  const authority = new Authority("ca");
  const nodes = await TestNodes.prepare(1);
  const node = await nodes.start(1, { tls: authority.issue("1") });
  const as = (name: string) => {
    const client = connect({ nodes: nodes.addresses, tls: authority.issue(name), runtime: stallFreeRuntime() });
    onTestFinished(() => client.close());
    return client;
  };
  await until(60_000, "the cluster has formed", () => node.status().clusterIdentity);
  const { users } = as("1");
  await users.remove("default");
  const grant = (...prefixes: string[]) => users.set("web", { read: prefixes, write: prefixes });
  await grant(`${NAME}/`);

  const queue = openQueue(as("web").clerk, NAME);
  await queue.add("good", { id: "a" });
  await queue.add("bad");
  const errors = [];
  const handler = ({ data, finish }) => (data === "good" ? finish(() => {}) : Promise.reject(new Error("no")));
  const worker = queue.work(handler, { attempts: 2, backoffMs: 0, ...QUIET, onError: (error) => errors.push(error) });
  await until(60_000, "an error", () => errors.length > 0);
  expect(errors[0]).toMatchObject({ code: "NOT_PERMITTED", message: expect.stringContaining(`locks/${NAME}/`) });

  await grant(`${NAME}/`, `locks/${NAME}/`);
  await untilDrained(queue, { sleep });
  await worker.close();
  await grant(`${NAME}/`);
  expect(await queue.retry((await deadLettersOf(queue))[0].key)).toBe(true);
  expect(await queue.counts()).toEqual({ ...EMPTY, ready: 1 });

  await queue.pause();
  expect(await queue.status()).toMatchObject({ paused: true });
  await queue.resume();
  expect(await queue.remove((await tasksOf(queue))[0].id)).toBe(true);
  await queue.add("more", { id: "b" });
  expect(await queue.clear({ state: "ready" })).toBe(1);
});
