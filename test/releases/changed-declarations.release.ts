import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { scratch } from "../harness/process/nodes.js";
import { Build, current, latest, RELEASE_0_8, RELEASE_0_9 } from "./build.js";
import { changedDeclarations, mismatches, type SafeChange } from "./changed-declarations.js";

/** The changes since the latest release that can break no program. A new release empties this list. */
const SAFE_CHANGES: readonly SafeChange[] = [
  { name: "AuditLog", fingerprint: "66ca27f639ac", reason: "a method has gained an optional last parameter" },
  { name: "sessionStore", fingerprint: "01e908de584a", reason: "an added overload accepts more" },
];

test("every declaration that the latest release reaches is unchanged, or its change is listed as safe", () => {
  expect(mismatches(changedDeclarations(latest.declarations, current.declarations), SAFE_CHANGES)).toEqual([]);
});

test("the check finds the two types that 0.9.0 broke", () => {
  const changes = changedDeclarations(Build.of(RELEASE_0_8).declarations, Build.of(RELEASE_0_9).declarations);
  const differenceOf = (wanted: string) => changes.find(({ name }) => name === wanted)?.difference;
  expect(differenceOf("RangeOptions")).toContain("+ readonly from ? : any ;");
  expect(differenceOf("parseJSON")).toEqual([expect.stringMatching(/^\+ .* \| undefined \) : T ;$/)]);
});

describe("in a small package, the check", () => {
  const FILES = {
    "index.d.ts": `
      import type { Server } from "node:http";
      import type { Options } from "./options.js";
      export declare function parse(text: string): string;
      export declare function parse(text: null): null;
      export interface Page { size: number; server: Server; }
      export declare class Store {
        /** Opens the store. */
        open(options: Options): void;
        close(): void;
        /** @internal */
        state: Unreached;
      }
      interface Unreached { id: number; }
      export {};`,
    "options.d.ts": `
      export interface Options { retry: Retry; }
      interface Retry { count: number; wait(ms: number): void; wait(until: Date): void; }
      export {};`,
    "moved.d.ts": `export type { Options, Options as Settings } from "./options.js";`,
    "other.d.ts": "export interface Options { retry: boolean; }",
  };
  type Edit = readonly [from: string | RegExp, to: string];

  function packageWith(edits: readonly Edit[]): Map<string, string> {
    const directory = scratch();
    for (const [from] of edits) expect(Object.values(FILES).join("\n")).toMatch(from);
    for (const [name, text] of Object.entries(FILES)) {
      const edited = edits.reduce((result, [from, to]) => result.replace(from, to), text);
      writeFileSync(join(directory, name), edited);
    }
    return new Map([["small", join(directory, "index.d.ts")]]);
  }

  const changesBy = (...edits: Edit[]) => changedDeclarations(packageWith([]), packageWith(edits));
  const IMPORT = 'import type { Options } from "./options.js";';
  const OPTIONAL: Edit = ["count: number;", "$& limit?: number;"];

  test.each<[string, string, Edit]>([
    ["a reordered overload", "parse", [/(export.*: string;)(\s+)(export.*: null;)/, "$3$2$1"]],
    ["an any", "Page", ["size: number", "size: any"]],
    ["an added optional member", "Page", ["size: number;", "$& more?: boolean;"]],
    ["a reordered overload in an unexported type", "Retry", [/(wait\(ms.*?;) (wait.*?;)/, "$2 $1"]],
    ["an any in an unexported type", "Retry", ["count: number", "count: any"]],
    ["an added optional member in an unexported type", "Retry", OPTIONAL],
    ["another type of the same name", "Options", [IMPORT, IMPORT.replace("./options", "./other")]],
    ["another type of Node of the same name", "Page", ["node:http", "node:net"]],
    ["a member that has become internal", "Store", ["Opens the store.", "@internal"]],
    ["a lost export", "Page", ["export interface Page", "interface Page"]],
  ])("reports %s", (_, name, edit) => {
    expect(changesBy(edit)).toMatchObject([{ name }]);
  });

  test.each<[string, ...Edit[]]>([
    ["a comment", ["Opens the store.", "Opens it."]],
    ["a new export", ["export interface Page", "export declare const more: number; $&"]],
    ["an internal member", ["state: Unreached", "status?: string"]],
    ["a type that only an internal member reaches", ["id: number", "id: any"]],
    ["reordered members", ["size: number; server: Server;", "server: Server; size: number;"]],
    ["another import path", [IMPORT, 'import type { Settings as Options } from "./moved.js";']],
    ["an inline import", [IMPORT, ""], ["options: Options", 'options: import("./moved.js").Options']],
    [
      "a declaration that has moved",
      [/export interface Page.*/, 'export type { Page } from "./other.js";'],
      [
        "retry: boolean; }",
        '$& import { Server } from "node:http"; export interface Page { size: number; server: Server; }',
      ],
    ],
  ])("ignores %s", (_, ...edits) => {
    expect(changesBy(...edits)).toEqual([]);
  });

  test("follows a member that has moved to a new base class", () => {
    const move: Edit[] = [
      ["open(options: Options): void;", ""],
      ["export declare class Store", "declare class Base { open(options: Options): void; } $& extends Base"],
    ];
    const [moved] = changesBy(...move);
    expect(changesBy(...move, OPTIONAL)).toMatchObject([{ name: "Retry" }, moved]);
    const [changedLater] = changesBy(...move, ["options: Options", "options: any"]);
    expect(changedLater.name).toBe("Store");
    expect(changedLater.fingerprint).not.toBe(moved.fingerprint);
  });

  test("accepts a listed change, but neither a later change of that declaration nor a stale entry", () => {
    const changes = changesBy(OPTIONAL);
    const safe = [{ name: "Retry", fingerprint: changes[0].fingerprint, reason: "Only the package creates it." }];
    const stale = expect.stringMatching(/^Retry has no change with the fingerprint/);
    const unlisted = expect.stringMatching(/^Retry has changed;.*\+ limit \? : number ;/s);
    expect(mismatches(changes, [])).toEqual([unlisted]);
    expect(mismatches(changes, safe)).toEqual([]);
    expect(mismatches(changesBy(OPTIONAL, ["ms: number", "ms: any"]), safe)).toEqual([unlisted, stale]);
    expect(mismatches([], safe)).toEqual([stale]);
  });
});
