// Finds the places in the product's source that word a warning.

import { readdirSync } from "node:fs";
import { join } from "node:path";

import ts from "@typescript/typescript6";

import { readText, ROOT } from "../harness/documents.js";

const FOLDERS =
  "adapters consensus etcd kvraft labrpc paxos queue raft runtime server service shards sim storage testing transport tools/cli";

/** The functions that emit a warning. One with a name such as `warnOfSplit` calls one of these in turn. */
const EMITTER = /^(#?warn|#?warnOnce|warnOfLoss|warnOutsideRun|emitWarning)$/;

export interface WarningSite {
  readonly file: string;
  /** The source of the call, on one line. */
  readonly call: string;
  /** Whether an operator gets the warning, from a node's log or a command, and not a program from its process. */
  readonly isForOperator: boolean;
}

export function findWarningSites(): WarningSite[] {
  const files = FOLDERS.split(" ").flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts"))
      .map((name) => `${folder}/${name}`.replaceAll("\\", "/")),
  );
  return files.flatMap(sitesIn);
}

function sitesIn(file: string): WarningSite[] {
  const text = readText(file);
  if (!/warn/i.test(text)) return [];

  const sites: WarningSite[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isCallExpression(node) && isEmitter(node.expression) && !passesOn(node)) {
      const isLogged = /(log|logger|denials)\??\.warn$/i.test(node.expression.getText());
      const call = node.getText().replaceAll(/\s+/g, " ");
      sites.push({ file, call, isForOperator: isLogged || file.startsWith("tools/cli/") });
    }
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile(file, text, ts.ScriptTarget.Latest, /* setParentNodes */ true));
  return sites;
}

function isEmitter(callee: ts.Expression): boolean {
  return EMITTER.test((ts.isPropertyAccessExpression(callee) ? callee.name : callee).getText());
}

/** Whether the call is part of another emitter, whose callers word the warning. */
function passesOn(call: ts.CallExpression): boolean {
  const name = ts.getNameOfDeclaration(ts.findAncestor(call, ts.isFunctionLike));
  const hasOwnWords = /[a-z] [a-z]+ [a-z]+ [a-z]/.test(call.getText());
  return !hasOwnWords && name !== undefined && EMITTER.test(name.getText());
}
