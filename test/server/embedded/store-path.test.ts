// @module-tag slow
// A store does not begin at a path that its program cannot have meant.

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, realpathSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test, vi } from "vitest";

import { openStore } from "../../../server/index.js";
import { readText } from "../../harness/documents.js";
import { scratch } from "../../harness/process/nodes.js";

describe.each([
  [".next/standalone/data", false],
  [".output/data", true],
])("a store in %s", (path, shared) => {
  const problem = `lies in ${path.split("/")[0]}, which the next build deletes`;

  test("is not created", async () => {
    const root = scratch();
    const refusal = { code: "CONFIG", message: expect.stringContaining(problem) };
    await expect(openStore({ dataDir: join(root, path), shared })).rejects.toMatchObject(refusal);
    expect(readdirSync(root)).toEqual([]);
  });

  test("is created on purpose as the error says", async () => {
    const dataDir = join(scratch(), path);
    const { message } = await openStore({ dataDir, shared }).catch((error) => error);
    mkdirSync(/first create the folder (.*)$/.exec(message)[1], { recursive: true });
    await using kv = await openStore({ dataDir, shared });
    expect(await kv.increment("visits")).toBe(1);
  });

  test("opens with one warning if it exists", async () => {
    const source = scratch();
    const dataDir = join(scratch(), path);
    await using earlier = await openStore({ dataDir: source });
    await earlier.put("kept", "yes");
    await earlier.close();
    cpSync(source, dataDir, { recursive: true });

    using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    for (let start = 0; start < 2; start++) {
      await using kv = await openStore({ dataDir, shared });
      expect(await kv.get("kept")).toBe("yes");
    }
    expect(warn.mock.calls.map(([message]) => message)).toEqual([expect.stringContaining(problem)]);
  });
});

test("a store beside the output is created", async () => {
  await using kv = await openStore({ dataDir: join(scratch(), ".next", "..", "my.next") });
  expect(await kv.increment("visits")).toBe(1);
});

test.each([undefined, "data"])("a program whose directory is optional (%s) leaves the option out", async (name) => {
  await using kv = await openStore({ ...(name && { dataDir: join(scratch(), name) }) });
  expect(await kv.increment("visits")).toBe(1);
});

test.each([
  [{ dataDir: ":memory:" }, "leave out dataDir"],
  [{ dataDir: undefined }, "dataDir is undefined"],
  [{ dataDir: undefined, shared: true }, "dataDir is undefined"],
  [{ datadir: undefined }, "did you mean dataDir?"],
  [{ filename: "data.db" }, "use dataDir"],
])("%o is refused", async (options, advice) => {
  await expect(openStore(options)).rejects.toMatchObject({ code: "CONFIG", message: expect.stringContaining(advice) });
});

test.each(["docs/use/node.md", "examples/next/lib/store.js"])(
  "the recipe of %s opens one directory from both of a project's folders",
  (file) => {
    const [recipe] = /^\/\/ A standalone server[^]*?^}$/m.exec(readText(file))!;
    const program = `const openStore = async ({ dataDir }) => console.log(dataDir);\n${recipe}\ngetStore();`;
    const project = realpathSync(scratch());
    const standalone = join(project, ".next", "standalone");
    mkdirSync(standalone, { recursive: true });
    for (const cwd of [project, standalone]) {
      const printed = execFileSync(process.execPath, ["--input-type=module", "-e", program], { cwd, encoding: "utf8" });
      expect(printed).toBe(`${project}/data\n`);
    }
  },
);
