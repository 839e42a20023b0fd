// Applications on the latest release and on the current code share their sessions, also if a device reuses its id.
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";

import { describe, expect, onTestFinished, test } from "vitest";

import { scratch } from "../harness/process/nodes.js";
import { Browser, startExpress, startFastify } from "../package/adapters/apps/devices.mjs";
import { current, latest, LATEST, type Build } from "./build.js";
import { librariesDirectory } from "./libraries.js";

const load = createRequire(join(librariesDirectory(LATEST), "package.json"));
const frameworks = { express: load("express"), Fastify: load("fastify"), cookie: load("@fastify/cookie") };

describe.each([
  ["express-session", startExpress],
  ["@fastify/session", startFastify],
])("%s", (name, start) => {
  async function startBoth() {
    const dataDir = scratch();
    const session = load(name);
    const startOn = async (build: Build) => {
      const kv = await build.library.openStore({ dataDir, shared: true });
      const app = await start(
        { ...frameworks, session },
        build.load("kvraft/express-session").sessionStore(session, kv),
      );
      onTestFinished(() => kv.close());
      onTestFinished(app[Symbol.dispose]);
      return app;
    };
    return { old: await startOn(latest), upgraded: await startOn(current), browser: new Browser() };
  }

  test("neither release undoes the other's logout", async () => {
    for (const isOldSlow of [true, false]) {
      const { old, upgraded, browser } = await startBoth();
      const [slow, other] = isOldSlow ? [old, upgraded] : [upgraded, old];
      await browser.call(other, "login", "ada");
      await browser.call(slow, "count");
      expect(await browser.call(other, "me")).toEqual({ user: "ada", count: 1 });
      const finish = await browser.begin(slow, "slowChange");
      await browser.call(other, "logout");
      await finish();
      expect([await browser.call(old, "me"), await browser.call(upgraded, "me")]).toEqual([{}, {}]);
    }
  });

  test("the latest release ends a session whose id was reused", async () => {
    const { old, upgraded, browser } = await startBoth();
    await browser.call(old, "login", "ada");
    await browser.call(old, "logout");
    for (const user of ["bob", "eve"]) {
      await browser.call(upgraded, "login", user);
      expect(await browser.call(old, "me")).toEqual({ user });
      await browser.call(old, "logout");
      expect(await browser.call(upgraded, "me")).toEqual({});
    }
  });

  test.each(["old", "upgraded"])(
    "a slow request in the %s process brings no session back under a reused id",
    async (which) => {
      const { browser, ...apps } = await startBoth();
      await browser.call(apps.old, "login", "ada");
      const finish = await browser.begin(apps[which], "slowChange");
      await browser.call(apps.old, "logout");
      await browser.call(apps.upgraded, "login", "bob");
      await finish();
      expect(await browser.call(apps.upgraded, "me")).toEqual({ user: "bob" });
    },
  );
});

test("a wrapper's data cannot undo a logout of the latest release, which itself still saves such data", async () => {
  const dataDir = scratch();
  const storeOn = async (build: Build) => {
    const kv = await build.library.openStore({ dataDir, shared: true });
    onTestFinished(() => kv.close());
    const { get, set, destroy } = build.load("kvraft/express-session").sessionStore(load("express-session"), kv);
    return { get: promisify(get), set: promisify(set), destroy: promisify(destroy) };
  };
  const old = await storeOn(latest);
  const upgraded = await storeOn(current);
  await old.set("id", { box: "ada" });
  await upgraded.set("id", { box: "ada, with a cart" });
  await old.destroy("id");
  await expect(upgraded.set("id", { box: "ada" })).rejects.toMatchObject({ code: "ENOENT" });
  expect(await old.get("id")).toBeNull();

  await old.set("id", { box: "ada" });
  expect(await upgraded.get("id")).toEqual({ box: "ada" });
  await upgraded.destroy("id");
  expect(await old.get("id")).toBeNull();
});
