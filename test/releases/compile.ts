import { join } from "node:path";

import ts from "@typescript/typescript6";

import { ROOT } from "../harness/documents.js";

/** Compiles files as a user's strict project for Node does. */
export function compile(files: readonly string[]): ts.Program {
  return ts.createProgram(files, {
    strict: true,
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ESNext,
    lib: ["lib.esnext.d.ts"],
    types: ["node"],
    typeRoots: [join(ROOT, "node_modules/@types")],
  });
}
