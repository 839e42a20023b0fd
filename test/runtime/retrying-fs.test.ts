import fs from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { afterEach, describe, expect, test, vi } from "vitest";

import * as retrying from "../../runtime/retrying-fs.js";
import { pretendPlatform } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

const failure = (code: string): Error => Object.assign(new Error(code), { code });

afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

/** Each operation, with the module of the function that it calls and the code with which Windows refuses it. */
const OPERATIONS: [name: string, module: object, code: string, run: (file: string) => unknown][] = [
  ["rename", fs.promises, "EPERM", (file) => retrying.rename(file, `${file}.new`)],
  ["renameSync", fs, "EACCES", (file) => retrying.renameSync(file, `${file}.new`)],
  ["rm", fs.promises, "EBUSY", (file) => retrying.rm(file)],
  ["rmSync", fs, "EPERM", (file) => retrying.rmSync(file)],
  ["open", fs.promises, "EBUSY", async (file) => (await retrying.open(file, "r")).close()],
  ["openSync", fs, "EBUSY", (file) => fs.closeSync(retrying.openSync(file, "r"))],
  ["readFile", fs.promises, "EBUSY", (file) => retrying.readFile(file)],
  ["readFileSync", fs, "EBUSY", (file) => retrying.readFileSync(file)],
  ["writeFileSync", fs, "EBUSY", (file) => retrying.writeFileSync(file, "new")],
  ["open", fs, "EBUSY", async (file) => expect(await text(retrying.createReadStream(file, { end: 1 }))).toBe("ol")],
];

describe.each(OPERATIONS)("%s", (name, module, code, run) => {
  async function runRefusedOnce(platform: NodeJS.Platform): Promise<void> {
    const file = join(scratch(), "file");
    fs.writeFileSync(file, "old");
    pretendPlatform(platform);
    const spy = vi.spyOn(module, name).mockImplementationOnce(() => {
      throw failure(code);
    });
    await run(file);
    expect(spy).toHaveBeenCalledTimes(2);
  }

  test(`is repeated after ${code} on Windows`, () => runRefusedOnce("win32"));
  test("fails at once on Linux", () => expect(runRefusedOnce("linux")).rejects.toMatchObject({ code }));
});

test("a missing permission to open a file is reported at once", async () => {
  pretendPlatform("win32");
  const open = vi.spyOn(fs.promises, "open").mockRejectedValue(failure("EPERM"));
  await expect(retrying.open("file", "wx")).rejects.toMatchObject({ code: "EPERM" });
  expect(open).toHaveBeenCalledOnce();
});

test("the retries end", async () => {
  pretendPlatform("win32");
  vi.useFakeTimers();
  const operation = vi.fn<() => Promise<void>>().mockRejectedValue(failure("EBUSY"));
  const outcome = retrying.retry(operation).catch((error: unknown) => error);
  await vi.runAllTimersAsync();
  expect(await outcome).toMatchObject({ code: "EBUSY" });
  expect(operation).toHaveBeenCalledTimes(15);
});
