import { readFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, expect, test } from "vitest";

import { lab, project, useEmptyFolder } from "./lab.shared.js";

beforeEach(useEmptyFolder);

test("a new project fails, with instructions on how to begin", () => {
  expect(lab("init", "my-raft").output).toContain("npx kvraft lab 2A");
  const manifest = JSON.parse(readFileSync(join(project.folder, "my-raft/package.json"), "utf8")) as Record<
    string,
    object
  >;
  expect(Object.keys(manifest["devDependencies"]!)).toEqual(["@types/node", "kvraft", "typescript"]);
  // Version 7 cannot be called from JavaScript: the first `kvraft lab` would fail.
  expect(manifest["devDependencies"]).toMatchObject({ typescript: expect.stringMatching(/^\^6\./) });
  const { status, output } = lab("2A", "my-raft/raft.ts");
  expect(status).toBe(1);
  expect(output).toContain("expected one leader, got none in 5 s");
  expect(output).toContain("Promise broken: A majority of servers that reach each other elects a leader");
  expect(output).toContain("No server has called another.");
  expect(output).toContain("0 of 7 tests passed");
  expect(output).not.toMatch(/at .*labs\//);
  expect(lab("init", "my-raft")).toMatchObject({ status: 2 });
});
