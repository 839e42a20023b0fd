// Mutation operators for the reference solution. They know nothing of Raft, so the mutants are a blind test of the rule
// tests.
import ts from "@typescript/typescript6";

export interface Mutation {
  /**
   * Stays the same when other code changes: the method, the code before and after, and a number if that is not unique.
   */
  readonly name: string;
  readonly source: string;
}

const OPERATORS: Readonly<Record<string, readonly string[]>> = {
  "<": ["<="],
  "<=": ["<"],
  ">": [">="],
  ">=": [">"],
  "===": ["!=="],
  "!==": ["==="],
  "+": ["-"],
  "-": ["+"],
};

const WORDS: Readonly<Record<string, string>> = {
  0: "1",
  1: "0",
  true: "false",
  false: "true",
  "Math.max": "Math.min",
  "Math.min": "Math.max",
};

/** Returns the texts that can replace a node. */
function replacementsOf(node: ts.Node): string[] {
  const isCondition = ts.isIfStatement(node.parent) && node.parent.expression === node;
  const conditions = isCondition ? ["true", "false"] : [];
  if (ts.isExpressionStatement(node)) return [";"];
  if (ts.isBinaryExpression(node)) {
    const left = node.left.getText();
    const operator = node.operatorToken.getText();
    const right = node.right.getText();
    if (operator === "&&" || operator === "||") return [...conditions, left, right];
    const withoutOne = /^[+-]$/.test(operator) && right === "1" ? [left] : [];
    return [...conditions, ...withoutOne, ...(OPERATORS[operator] ?? []).map((other) => `${left} ${other} ${right}`)];
  }
  // `x + 1 → x` has been planted already.
  const isStep = ts.isBinaryExpression(node.parent) && /^[+-]$/.test(node.parent.operatorToken.getText());
  const word = isStep ? undefined : WORDS[node.getText()];
  return word === undefined ? conditions : [word];
}

function describe(node: ts.Node, replacement: string): string {
  if (replacement === ";") return `without ${node.getText()}`;
  const change = `${node.getText()} → ${replacement}`;
  return node.getText() in WORDS ? `${change} in ${node.parent.getText()}` : change;
}

/** Returns one mutant for each operator at each place in the methods of the source's class. */
export function mutationsOf(source: string): Mutation[] {
  const file = ts.createSourceFile("raft.ts", source, ts.ScriptTarget.Latest, true);
  const mutations: Mutation[] = [];
  const counts = new Map<string, number>();
  const visit = (node: ts.Node, method: string): void => {
    if (ts.isTypeNode(node)) return;
    for (const replacement of replacementsOf(node)) {
      const name = `${method}: ${describe(node, replacement).replaceAll("this.", "").replaceAll(/\s+/g, " ")}`;
      const count = (counts.get(name) ?? 0) + 1;
      counts.set(name, count);
      mutations.push({
        name: count === 1 ? name : `${name} (${count})`,
        source: source.slice(0, node.getStart()) + replacement + source.slice(node.end),
      });
    }
    ts.forEachChild(node, (child) => visit(child, method));
  };
  for (const member of file.statements.find(ts.isClassDeclaration)!.members) {
    const isCode = ts.isMethodDeclaration(member) || ts.isConstructorDeclaration(member);
    if (isCode) visit(member.body!, member.name?.getText() ?? "constructor");
  }
  return mutations;
}
