import { existsSync, readdirSync } from "node:fs";
import { basename } from "node:path";

import { expect, test } from "vitest";

import { filesNamedIn, readText, ROOT } from "../harness/documents.js";

test("every file that the pages on the internals name exists", () => {
  const internals = readdirSync(`${ROOT}docs/develop/internals`).map((page) => `develop/internals/${page}`);
  const pages = [...internals, "develop/package.md", "develop/extending.md", "reference/glossary.md"];
  const names = pages.flatMap((page) => filesNamedIn(readText(`docs/${page}`)));
  expect(names.length).toBeGreaterThan(60);
  // A sentence may omit a file's folder if it has just named that folder.
  const rooms = [
    "runtime",
    "labrpc",
    "transport",
    "storage",
    "consensus",
    "raft",
    "paxos",
    "service",
    "kvraft",
    "sim",
    "server",
    "tools",
    "test",
  ];
  const files = rooms.flatMap((room) => readdirSync(`${ROOT}${room}`, { recursive: true, encoding: "utf8" }));
  const known = new Set(files.map((file) => basename(file)));
  const isThere = (name: string): boolean =>
    existsSync(`${ROOT}${name}`) || existsSync(`${ROOT}server/${name}`) || (!name.includes("/") && known.has(name));
  expect(names.filter((name) => !isThere(name))).toEqual([]);
});
