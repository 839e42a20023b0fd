// A store that git tracks must stay whole while releases take turns on it.
import { execFileSync } from "node:child_process";
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import type * as Server from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import { current, latest, type Build } from "./build.js";

/** So many writes make `close` replace the log with a snapshot. */
const KEYS = 5000;

const open = (build: Build, dataDir: string): Promise<Server.Store> => build.library.openStore({ dataDir });

test.each(["no ignore file", "the user's ignore file"])(
  "a tracked store with %s is whole in each commit under this build, the latest release and this build again",
  async (kind) => {
    const project = scratch();
    const dataDir = join(project, "data");
    const git = (...args: string[]): Buffer =>
      execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], { cwd: project });
    await (await open(latest, dataDir)).close();
    if (kind === "no ignore file") {
      rmSync(join(dataDir, ".gitignore"));
    } else {
      writeFileSync(join(dataDir, ".gitignore"), "*.bak\n");
    }
    git("init", "--quiet");
    git("add", "--all");

    for (const [round, build] of [current, latest, current].entries()) {
      const files = (): string => readdirSync(join(dataDir, "node-1/kv")).join();
      const before = files();
      // The commit must have new files, and `close` may skip its snapshot on a busy disk.
      for (let closes = 0; files() === before; closes++) {
        expect(closes).toBeLessThan(5);
        const store = await open(build, dataDir);
        await Promise.all(Array.from({ length: KEYS }, (_, i) => store.put(`${round}/${i}`, "v")));
        await store.close();
      }
      git("add", "--all");
      git("commit", "--quiet", "--message", "data");
      const clone = scratch();
      git("clone", "--quiet", ".", clone);
      await using copy = await open(current, join(clone, "data"));
      expect((await copy.list("")).entries).toHaveLength((round + 1) * KEYS);
    }
  },
);
