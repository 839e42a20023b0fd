// The data that the programs of earlier releases have stored keeps opening.

import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { readText } from "../harness/documents.js";
import { addresses, freePorts, scratch } from "../harness/process/nodes.js";
import { Build, current, FORMAT_1, runNode } from "./build.js";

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
  return new Project([...blocks][number - 1]![1]!.replace("7100 + id", `${JSON.stringify(ports)}[id - 1]`));
}

describe("a program of the first release finds its data", () => {
  test.each([
    { page: "README.md", number: 1, prints: /^visits: II \(version 2\)/m },
    { page: "docs/paxos.md", number: 2, prints: /^\{ value: 5, ours: false \}$/ },
  ])("program $number of $page", async ({ page, number, prints }) => {
    const project = await fromManual(page, number);
    await project.run(first);
    expect(await project.run(current)).toMatch(prints);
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

for (const release of RELEASES) {
  test.each(ENGINE_NAMES)(`a user's state machine keeps the data of ${release.name} (%s)`, async (engine) => {
    const project = fixture("state-machine", engine, release === FORMAT_1 ? "bytes" : "chunks", await nodesJson(3));
    expect(await project.run(Build.of(release), "SIGKILL")).toBe("405");
    expect(await project.run(current, "SIGKILL")).toBe("810");
    expect(await project.run(current, "SIGKILL")).toBe("1215");
  });
}
