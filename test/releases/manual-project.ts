// A project that has followed the latest release's manual, and has then installed another build.
//
// Its node_modules/kvraft has the code of that build, but the pages and examples of the release. The release's own
// programs in test/package/ read the manual from there, so they run what the release printed.

import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import ts from "@typescript/typescript6";

import { blocksOf } from "../harness/documents.js";
import { latest, LATEST, runNode, type Build } from "./build.js";
import { compile } from "./compile.js";
import { copyPackage } from "./directories.js";
import { librariesDirectory } from "./libraries.js";
import { examplesOf, pagesOf } from "./manual.js";

/** The names that the manual's fragments leave to their reader. */
const GIVEN_NAMES = `
  declare const kv: import("kvraft/server").Clerk;
  declare const clerk: import("kvraft/server").Clerk;
  declare const client: import("kvraft/server").KvClient;
  declare const node: import("kvraft/server").KvNode;
  declare const cluster: import("kvraft/testing").SimulatedCluster;`;

/** CI runs the current manual at the same time, on the printed ports. */
const onOtherPorts = (text: string): string =>
  text.replaceAll(/\b(7[0-3]\d\d|3133\d)\b/g, (port) => String(Number(port) - 1000));

export class ManualProject {
  readonly directory: string;
  readonly #pages = pagesOf(latest);

  constructor(build: Build) {
    // Node finds the libraries in the folder above.
    this.directory = mkdtempSync(join(librariesDirectory(LATEST), "project-"));
    const installed = join(this.directory, "node_modules/kvraft");
    copyPackage(build.directory, installed);
    for (const folder of ["docs", "examples"]) rmSync(join(installed, folder), { recursive: true });
    cpSync(join(latest.directory, "examples"), join(installed, "examples"), { recursive: true });
    const configurations = latest.files("examples/paxos-groups", /\.json$/).map((file) => {
      return [file.slice(latest.directory.length), readFileSync(file, "utf8")];
    });
    for (const [path, text] of [...this.#pages, ...examplesOf(latest), ...configurations]) {
      this.write(join("node_modules/kvraft", path), onOtherPorts(text));
    }
    for (const folder of ["smoke", "adapters"]) {
      cpSync(join(latest.directory, "test/package", folder), this.directory, { recursive: true });
    }
    // Without this file, vitest would find the clone's.
    this.write("vitest.config.mjs", "export default {};");
  }

  remove(): void {
    rmSync(this.directory, { recursive: true });
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.directory, path)), { recursive: true });
    writeFileSync(join(this.directory, path), text);
  }

  /** Returns the programs under a heading of the release's manual. */
  printed(page: string, heading: string): string[] {
    const sections = this.#pages.get(page)!.split(/^#+ /m);
    const section = sections.find((text) => text.startsWith(`${heading}\n`));
    if (section === undefined) throw new Error(`${page} of ${LATEST.name} has no heading "${heading}"`);
    return programsIn(onOtherPorts(section));
  }

  /** Runs Node, and returns what it prints. Throws if it fails. */
  async run(...args: readonly string[]): Promise<string> {
    const { exit, stdout, stderr } = await runNode(args, this.directory);
    if (exit !== 0) throw new Error(`node ${args.join(" ")} ended with ${exit}:\n${stdout}\n${stderr}`);
    return stdout;
  }

  /**
   * Compiles every program of the manual and every example as strict TypeScript, and returns the errors by their place
   * and code. Fragments and JavaScript have errors on any build, so only a difference between builds counts.
   */
  typeErrors(): Map<string, string> {
    const sources = new Map([["given.d.ts", GIVEN_NAMES]]);
    for (const [page, text] of this.#pages) {
      for (const [i, program] of programsIn(text).entries()) sources.set(`${page}-${i + 1}.mts`, program);
    }
    for (const [path, text] of examplesOf(latest)) sources.set(path.replace(/\.m?[jt]s$/, ".mts"), text);
    for (const [path, text] of sources) this.write(join("typed", path), text);

    // The command `tsc` would check no types, because some fragments have errors of syntax.
    const fileOf = (path: string): string => join(this.directory, "typed", path);
    const program = compile([...sources.keys()].map(fileOf));
    const errors = new Map<string, string>();
    for (const path of sources.keys()) {
      const source = program.getSourceFile(fileOf(path))!;
      for (const { start, code, messageText } of program.getSemanticDiagnostics(source)) {
        const { line, character } = source.getLineAndCharacterOfPosition(start!);
        errors.set(
          `${path}(${line + 1},${character + 1}) TS${code}`,
          ts.flattenDiagnosticMessageText(messageText, " "),
        );
      }
    }
    return errors;
  }
}

function programsIn(text: string): string[] {
  return blocksOf(text)
    .filter(({ language }) => language === "js" || language === "ts")
    .map(({ code }) => code);
}
