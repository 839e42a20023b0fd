import ts from "@typescript/typescript6";

import { lineOf, walk, type Tree } from "./tree.js";

/**
 * Modules whose runs must be functions of a seed. `REAL_RUNTIME` is the only access to the real clock, randomness and
 * heap.
 */
const DETERMINISTIC = /^(runtime|labrpc|consensus|raft|paxos|service|kvraft)\//;
const REAL_RUNTIME = [
  "runtime/real.ts",
  "runtime/process-wide.ts",
  "runtime/warnings.ts",
  "runtime/time/fake-timers.ts",
  "runtime/time/after-microtasks.ts",
  "runtime/time/following-clock.ts",
  "runtime/memory/buffer-pool.ts",
  "runtime/memory/heap-guard.ts",
  "runtime/lazy-builtins.ts",
  "runtime/retrying-fs.ts",
  "runtime/input/files.ts",
  "runtime/input/text.ts",
  // It loads croner, and gives it dates. It reads no clock.
  "runtime/cron.ts",
];
const PURE_CORE = /^(consensus|raft|paxos)\/core\//;

const IMPURE_GLOBALS = new Set([
  "Date",
  "performance",
  "process",
  "crypto",
  "setTimeout",
  "setInterval",
  "setImmediate",
  "clearTimeout",
  "clearInterval",
  "clearImmediate",
  "globalThis",
  "global",
  "WeakRef",
  "FinalizationRegistry",
]);
const IMPURE_MEMBERS = new Set(["Math.random", "AbortSignal.timeout"]);
/** The pure core is synchronous, and returns every side effect to its caller as an effect. */
const WAITING_GLOBALS = new Set(["Promise", "AbortSignal", "AbortController", "queueMicrotask", "console"]);

/** Reports wall clocks and global randomness in the deterministic modules, and asynchronous code in a core. */
export function purityProblems(tree: Tree): string[] {
  const problems: string[] = [];
  for (const file of tree.values()) {
    if (!DETERMINISTIC.test(file.path) || REAL_RUNTIME.includes(file.path)) continue;
    const isCore = PURE_CORE.test(file.path);
    for (const { specifier, line } of file.imports) {
      if (specifier.startsWith("node:")) problems.push(`${file.path}:${line}: ${specifier} in a deterministic module`);
    }
    walk(file.ast, (node) => {
      const found = impurityOf(node) ?? (isCore ? waitOf(node) : undefined);
      if (found !== undefined) problems.push(`${file.path}:${lineOf(file.ast, node)}: ${found}`);
    });
  }
  return problems;
}

function impurityOf(node: ts.Node): string | undefined {
  if (ts.isPropertyAccessExpression(node) && IMPURE_MEMBERS.has(node.getText())) {
    return `${node.getText()} in a deterministic module; take time and randomness from the Runtime`;
  }
  if (ts.isIdentifier(node) && IMPURE_GLOBALS.has(node.text) && isGlobalUse(node)) {
    return `${node.text} in a deterministic module; take time and randomness from the Runtime`;
  }
  return undefined;
}

function waitOf(node: ts.Node): string | undefined {
  if (node.kind === ts.SyntaxKind.AsyncKeyword || ts.isAwaitExpression(node)) return "async code in the pure core";
  if (ts.isForOfStatement(node) && node.awaitModifier !== undefined) return "async code in the pure core";
  if (ts.isIdentifier(node) && WAITING_GLOBALS.has(node.text) && isGlobalUse(node)) {
    return `${node.text} in the pure core, which neither waits nor acts on the world`;
  }
  return undefined;
}

/** Whether an identifier stands for a variable, rather than naming a member of something (`clock.setTimeout`). */
function isGlobalUse(node: ts.Identifier): boolean {
  const { parent } = node;
  if (ts.isPropertyAccessExpression(parent)) return parent.expression === node;
  if (ts.isQualifiedName(parent)) return parent.left === node;
  const isMember =
    ts.isPropertyAssignment(parent) ||
    ts.isPropertyDeclaration(parent) ||
    ts.isPropertySignature(parent) ||
    ts.isMethodDeclaration(parent) ||
    ts.isMethodSignature(parent) ||
    ts.isGetAccessor(parent) ||
    ts.isBindingElement(parent);
  if (isMember) return !(parent.name === node || (ts.isBindingElement(parent) && parent.propertyName === node));
  return true;
}

const TEST_FUNCTIONS = /^(it|test|describe|suite|bench)$/;
const SET_ASIDE = new Set(["skip", "only", "todo", "fails", "skipIf", "runIf"]);

/** Reports tests that are skipped, focused or expected to fail, because they can hide failures. */
export function skippedTestProblems(tree: Tree): string[] {
  const problems: string[] = [];
  for (const file of tree.values()) {
    walk(file.ast, (node) => {
      if (!ts.isPropertyAccessExpression(node) || !SET_ASIDE.has(node.name.text)) return;
      if (!TEST_FUNCTIONS.test(rootOf(node.expression).getText())) return;
      problems.push(`${file.path}:${lineOf(file.ast, node)}: ${node.getText()}`);
    });
  }
  return problems;
}

/** Returns the root of a call chain, such as `test` for `test.concurrent.each(rows)`. */
function rootOf(node: ts.Expression): ts.Expression {
  if (ts.isPropertyAccessExpression(node) || ts.isCallExpression(node)) return rootOf(node.expression);
  return node;
}
