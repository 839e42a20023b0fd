import { copyFileSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { readText, ROOT } from "../harness/documents.js";
import { addresses, freePorts, scratch } from "../harness/process/nodes.js";
import { Build, current, FORMAT_1, RELEASE_0_4, RELEASE_0_5, RELEASE_0_6, RELEASE_0_7, runNode } from "./build.js";

const first = Build.of(FORMAT_1);

/** A user's project with one program. Its folder, and thus its data, stays while the installed build changes. */
class Project {
  readonly directory = scratch();
  readonly #args: readonly string[];

  constructor(program: string, ...args: readonly string[]) {
    this.#args = args;
    mkdirSync(join(this.directory, "node_modules"));
    writeFileSync(join(this.directory, "program.mjs"), program);
  }

  #install(build: Build): void {
    const link = join(this.directory, "node_modules/kvraft");
    rmSync(link, { force: true });
    symlinkSync(build.directory, link);
  }

  /** Returns the compiler's errors for the program, read as strict TypeScript. */
  async typeErrors(build: Build): Promise<string> {
    this.#install(build);
    copyFileSync(join(this.directory, "program.mjs"), join(this.directory, "program.mts"));
    const flags = "--noEmit --strict --exactOptionalPropertyTypes --skipLibCheck --module nodenext --types node";
    const tsc = [join(ROOT, "node_modules/typescript/bin/tsc"), "--typeRoots", join(ROOT, "node_modules/@types")];
    const { stdout, stderr } = await runNode([...tsc, ...flags.split(" "), "program.mts"], this.directory);
    return stdout + stderr;
  }

  /** Returns what the program prints. Throws if it ends in another way than `expectedExit`. */
  async run(build: Build, expectedExit: number | string = 0): Promise<string> {
    this.#install(build);
    const { exit, stdout, stderr } = await runNode(["program.mjs", ...this.#args], this.directory);
    if (exit !== expectedExit) throw new Error(`on ${build.directory} the program ended with ${exit}:\n${stderr}`);
    return stdout.trim();
  }
}

const fixture = (name: string, ...args: readonly string[]) =>
  new Project(readText(`test/releases/programs/${name}.mjs`), ...args);
const nodesJson = async (count: number) => JSON.stringify(await addresses(count));

/** Returns a complete program of the first release's manual as printed, but on free ports. */
async function fromManual(page: string, number: number): Promise<Project> {
  const blocks = readFileSync(join(first.directory, page), "utf8").matchAll(/```js\n(import .*?)```/gs);
  const ports = await freePorts(3);
  const onFreePorts = (text: string): string =>
    text
      .replace("7100 + id", `${JSON.stringify(ports)}[id - 1]`)
      .replaceAll(/\b3333[345]\b/g, (port) => String(ports[Number(port) - 33333]));
  const project = new Project(onFreePorts([...blocks][number - 1]![1]!));
  for (const file of first.files("docs/paxos-groups", /\.json$/)) {
    writeFileSync(join(project.directory, basename(file)), onFreePorts(readFileSync(file, "utf8")));
  }
  return project;
}

describe("programs of the first release", () => {
  // A program that stores data first runs on the release, and must then find that data.
  test.each([
    { page: "README.md", number: 1, stores: true, prints: /^visits: II \(version 2\)/m },
    { page: "README.md", number: 2, stores: false, prints: /^hello, world/ },
    { page: "docs/paxos.md", number: 1, stores: false, prints: /^\{ value: 5, ours: true \}.*\nnull\n\[ 1 \]$/s },
    { page: "docs/paxos.md", number: 2, stores: true, prints: /^\{ value: 5, ours: false \}$/ },
    { page: "docs/paxos-groups.md", number: 1, stores: false, prints: /^ok\nok\nMike$/ },
    { page: "docs/testing.md", number: 1, stores: false, prints: /^no mistake: seed 300 is linearizable/ },
  ])("program $number of $page", async ({ page, number, stores, prints }) => {
    const project = await fromManual(page, number);
    if (stores) await project.run(first);
    expect(await project.run(current)).toMatch(prints);
  });

  test("startRsm", async () => {
    const project = fixture("start-rsm");
    expect([await project.run(first), await project.run(current)]).toEqual(["200", "200"]);
  });

  test("maxRaftStates", async () => {
    const project = fixture("max-raft-states", await nodesJson(1));
    expect([await project.run(first), await project.run(current)]).toEqual(["200 true", "400 true"]);
  });

  test.each(ENGINE_NAMES)("groups with callbacks (%s)", async (engine) => {
    const project = fixture("callback-groups", engine, await nodesJson(3));
    expect([await project.run(first), await project.run(current)]).toEqual(["120,120", "240,240"]);
  });
});

describe("programs on which 0.4.0 and 0.5.0 differ", () => {
  test("hand-written stubs of process.exit and process.kill get their calls", async () => {
    for (const build of [Build.of(RELEASE_0_4), current]) {
      expect(await fixture("process-stubs").run(build)).toBe("exit true passed\nkill true passed");
    }
  });

  test("stubs that call Node's functions end only the simulated machine", async () => {
    expect(await fixture("process-stubs", "forward").run(current)).toBe(
      "exit true PROCESS_EXITED\nkill true PROCESS_EXITED",
    );
  });

  test.each([
    [
      "a wrapper of follow",
      RELEASE_0_4,
      RELEASE_0_5,
      "{ ...clerk, follow: (prefix, options) => logged(prefix, options) }",
    ],
    [
      "an undefined signal",
      RELEASE_0_5,
      RELEASE_0_4,
      "{ ...clerk, follow: (prefix) => clerk.follow(prefix, { signal: undefined }) }",
    ],
  ])("%s compiles under exactOptionalPropertyTypes", async (_, accepting, refusing, wrapper) => {
    const project = new Project(`
      import type { Clerk } from "kvraft/server";
      declare const clerk: Clerk;
      const logged = (prefix: string, options?: { signal?: AbortSignal }) => clerk.follow(prefix, options);
      export const wrapper: Clerk = ${wrapper};`);
    expect(await project.typeErrors(Build.of(accepting))).toBe("");
    expect(await project.typeErrors(Build.of(refusing))).toContain("exactOptionalPropertyTypes");
    expect(await project.typeErrors(current)).toBe("");
  });
});

test.each([
  [
    "wrappers and mocks",
    RELEASE_0_6,
    `export const wrapper: typeof openStore = (options) => openStore({ ...options, timeoutMs: 5000 });
    export const mock: typeof openStore = async (options?: WithUnits<StoreOptions>) => openStore(options);`,
  ],
  ["calls with a URL", RELEASE_0_7, 'await openStore({ dataDir: new URL("data", import.meta.url), maxKeys: 5 });'],
])("the type of openStore accepts %s, and its options keep a string as dataDir", async (_, release, uses) => {
  const project = new Project(`
    import { openStore, type StoreOptions, type WithUnits } from "kvraft/server";
    export const pathOf = (options: StoreOptions | Parameters<typeof openStore>[0]): string => options?.dataDir ?? "";
    // @ts-expect-error
    await openStore({ dataDir: 5 });
    // @ts-expect-error
    await openStore({ dataDirectory: "data" });
    ${uses}`);
  for (const build of [Build.of(release), current]) expect(await project.typeErrors(build)).toBe("");
});

test("the options of a read still fit a delete and a program's own types, also in a wrapper", async () => {
  const project = new Project(`
    import type { Clerk, ListOptions, RangeOptions, Transaction } from "kvraft/server";
    declare const kv: Clerk;
    declare function ownRead(prefix: string, options?: { after?: string; before?: string }): never;
    export const purge = (range: RangeOptions) => kv.list("a/", range).then(() => kv.deleteRange("a/", range));
    export const declared: Clerk = { ...kv, list: (prefix: string, options?: ListOptions) => ownRead(prefix, options) };
    export const inferred: Clerk = {
      ...kv,
      list: (prefix, options) => ownRead(prefix, options),
      scan: (prefix, options = {}) => ownRead(prefix, { ...options }),
    };
    export const inTransaction: Transaction["list"] = (prefix, options) => ownRead(prefix, options);
    export const forwarding = (...args: Parameters<Clerk["list"]>) => ownRead(...args);
    export const onEither = (reader: Clerk | Transaction) => reader.list("a/", { after: "a/1" });
    // If list had a type parameter, the type of this page would depend on itself.
    for (let after: string | null = null; ; ) {
      const page = await kv.list("a/", after ? { after } : {});
      after = page.entries.at(-1)?.key ?? null;
    }`);
  for (const build of [Build.of(RELEASE_0_7), current]) expect(await project.typeErrors(build)).toBe("");
});

test("a program's own options may give from and reverse other types", async () => {
  const project = new Project(`
    import type { Clerk, ListOptions, RangeOptions } from "kvraft/server";
    interface Events extends ListOptions { from?: Date }
    interface Page extends RangeOptions { from?: number; reverse?: boolean | undefined }
    export const events = (kv: Clerk, query: Events) => kv.list("events/", query);
    export const page = (kv: Clerk, query: Page) => kv.transaction((tx) => tx.list("a/", query));`);
  for (const build of [Build.of(RELEASE_0_7), current]) expect(await project.typeErrors(build)).toBe("");
});

for (const release of RELEASES) {
  test.each(ENGINE_NAMES)(`a user's state machine keeps the data of ${release.name} (%s)`, async (engine) => {
    const project = fixture("state-machine", engine, release === FORMAT_1 ? "bytes" : "chunks", await nodesJson(3));
    expect(await project.run(Build.of(release), "SIGKILL")).toBe("405");
    expect(await project.run(current, "SIGKILL")).toBe("810");
    expect(await project.run(current, "SIGKILL")).toBe("1215");
  });
}

test("the check fails if an export that a program uses is gone", async () => {
  const project = await fromManual("README.md", 2);
  const damaged = current.damaged({
    files: /^bundle.esm.index\.js$/,
    from: /^export \{.*\bmakeClerk\b/gm,
    to: "$& as newClerk",
  });
  await expect(project.run(damaged)).rejects.toThrow("does not provide an export named 'makeClerk'");
});
