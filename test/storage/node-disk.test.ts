// @module-tag slow

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";

import ts from "@typescript/typescript6";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

import { DirectoryLockedError } from "../../runtime/index.js";
import { formatInspection, inspect, NO_CHANGE, openStorage, type DurableStorage } from "../../storage/index.js";
import { isWindows } from "../harness/platform.js";

const project = fileURLToPath(new URL("../../", import.meta.url));
/** Inside the project, where Node finds the packages. */
const built = join(project, "build", `storage-test-${process.pid}`);

let root = "";
const children: ChildProcess[] = [];

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "kvraft-storage-"));
});

afterEach(() => {
  for (const child of children.splice(0)) child.kill("SIGKILL");
  rmSync(root, { recursive: true, force: true });
  rmSync(built, { recursive: true, force: true });
});

/** Node runs JavaScript: translates a file and, over any number of steps, all that it imports. Returns where it is. */
function build(file: string, done = new Set<string>()): string {
  const target = join(built, relative(project, file)).replace(/\.ts$/, ".js");
  if (done.has(file)) return target;
  done.add(file);
  const text = readFileSync(file, "utf8");
  const options = { target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.ESNext, verbatimModuleSyntax: true };
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(target, ts.transpileModule(text, { compilerOptions: options }).outputText);
  // `preProcessFile` overlooks an export of a namespace.
  for (const { fileName } of ts.preProcessFile(text.replace(/^export \* as \w+/gm, "export *")).importedFiles) {
    if (fileName.startsWith(".")) build(join(dirname(file), fileName).replace(/\.js$/, ".ts"), done);
  }
  return target;
}

/** Starts a holder of `dir`; resolves to what it says first. */
async function startHolder(script: string, dir: string): Promise<{ child: ChildProcess; said: string }> {
  const child = spawn(process.execPath, [script, dir], { stdio: ["ignore", "pipe", "inherit"] });
  children.push(child);
  const [said] = (await once(child.stdout, "data")) as [Buffer];
  return { child, said: said.toString().trim() };
}

function append(storage: DurableStorage, firstIndex: number, bytes: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const entries = [[firstIndex, Buffer.alloc(bytes)]];
    storage.write({ ...NO_CHANGE, firstIndex, entries }, (error) => (error === null ? resolve() : reject(error)));
  });
}

describe("the real disk", () => {
  test("keeps what was written, over several segments, and can be inspected meanwhile", async () => {
    const dir = join(root, "made", "on", "the", "way");
    {
      await using storage = await openStorage({ dir, segmentBytes: 4096 });
      for (let i = 1; i <= 20; i++) await append(storage, i, 1000);
      expect(storage.stats().segments).toBeGreaterThan(3);
      expect(formatInspection(await inspect(dir))).toContain("usable: entries 1-20");
    }
    await using again = await openStorage({ dir });
    expect(again.load().entries.map((row) => row?.[0])).toEqual(Array.from({ length: 20 }, (_, i) => i + 1));
  });

  test("preallocated zeros are neither data nor corruption", async () => {
    const dir = join(root, "data");
    const copy = join(root, "copy");
    await using storage = await openStorage({ dir });
    for (let i = 1; i <= 50; i++) await append(storage, i, i * 97);
    // What a killed process leaves.
    cpSync(dir, copy, { recursive: true, filter: (name) => !/lock[^/\\]*$/.test(name) });
    for (let life = 1; life <= 3; life++) {
      await using next = await openStorage({ dir: copy });
      expect(next.recovery.cut).toBeNull();
      expect(next.load().entries.map((row) => (row as [number, Uint8Array])[1].length)).toEqual(
        Array.from({ length: 49 + life }, (_, i) => (i < 50 ? (i + 1) * 97 : 10)),
      );
      await append(next, 50 + life, 10);
    }
  });

  test("a directory has one owner, even with simultaneous contenders or a long path", async () => {
    const dir = join(root, "x".repeat(120));
    const both = await Promise.allSettled([openStorage({ dir }), openStorage({ dir })]);
    const owners = both.filter((one) => one.status === "fulfilled");
    expect(owners.length).toBeLessThanOrEqual(1);
    for (const one of both) if (one.status === "rejected") expect(one.reason).toBeInstanceOf(DirectoryLockedError);
    for (const { value } of owners) await value.close();
    const owner = await openStorage({ dir });
    await expect(openStorage({ dir })).rejects.toThrow("already open in this process");
    await owner.close();
    expect(readdirSync(dir).filter((name) => name.startsWith("lock"))).toEqual([]);
    await (await openStorage({ dir })).close();
  });

  test("a killed owner leaves its directory, with what it wrote, to the next; a stopped one does not", async () => {
    const script = build(fileURLToPath(new URL("./holder.js", import.meta.url)).replace(/\.js$/, ".ts"));
    const dir = join(root, "data");
    for (let life = 1; life <= 3; life++) {
      const { child, said } = await startHolder(script, dir);
      expect(said).toBe(`wrote ${life}`);
      await expect(openStorage({ dir })).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: child.pid });
      if (!isWindows) child.kill("SIGSTOP");
      await expect(openStorage({ dir })).rejects.toThrow(`in use by process ${child.pid}`);
      child.kill("SIGKILL");
      await once(child, "exit");
    }
    await using storage = await openStorage({ dir });
    expect(storage.load().entries).toHaveLength(3);
    expect(readdirSync(dir).filter((name) => name.endsWith(".sock"))).toHaveLength(1);
  });
});
