import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { contentOf, servePage } from "../../tools/cli/play.js";
import { lessonNames } from "../../tools/visualizer/index.js";
import { kvraft } from "../harness/process/command-line.js";

test("the page has all lessons, introductory ones first, and opens the requested one", () => {
  expect(Object.keys(contentOf().lessons).slice(0, 3)).toEqual(["first-election", "split-vote", "write"]);
  expect(Object.keys(contentOf().lessons).sort()).toEqual(lessonNames());
  expect(contentOf().first).toBeUndefined();
  expect(contentOf("figure-8").first).toBe("figure-8");
  expect(() => contentOf("figure-9")).toThrow(/did you mean figure-8/);
});

test("a user's own lesson is added to the list", () => {
  const folder = mkdtempSync(join(tmpdir(), "kvraft-play-"));
  try {
    const file = join(folder, "my-lesson.json");
    copyFileSync("examples/lessons/write.json", file);
    const { first, lessons } = contentOf(file);
    expect(first).toBe("my-lesson");
    expect(lessons["my-lesson"]).toEqual(lessons["write"]);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("one page is served, on loopback only; a port in use is an error only if it was requested", async () => {
  const server = await servePage("<p>hello", 0);
  const { address, port } = server.address() as AddressInfo;
  expect(address).toBe("127.0.0.1");
  expect(await (await fetch(`http://127.0.0.1:${port}/`)).text()).toBe("<p>hello");
  expect((await fetch(`http://127.0.0.1:${port}/etc/passwd`)).status).toBe(404);
  await expect(servePage("", port)).rejects.toMatchObject({ code: "LISTEN_FAILED" });
  server.closeAllConnections();
  server.close();
  await once(server, "close");
});

test("--check reports where a lesson would pause, or what is wrong with it", async () => {
  const good = await kvraft(["play", "first-election", "--check"]);
  expect(good).toMatchObject({ code: 0, out: expect.stringContaining("** 3. S0 leads term 1") as string });
  expect(await kvraft(["play", "--check"])).toMatchObject({ code: 2 });
});

test("--out creates the folders of its page", async () => {
  const folder = mkdtempSync(join(tmpdir(), "kvraft-play-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const page = join(folder, "site", "raft", "index.html");
  expect(await kvraft(["play", "--out", page])).toMatchObject({ code: 0 });
  expect(readFileSync(page, "utf8")).toContain("<html");
  expect(await kvraft(["play", "--out", join(page, "below.html")])).toMatchObject({ code: 2 });
});
