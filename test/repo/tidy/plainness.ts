import ts from "@typescript/typescript6";

import { lineOf, walk, type SourceFile, type Tree } from "./tree.js";

const NOT_PRODUCT = /^(test|bench|scripts)\//;

function problemsIn(files: Iterable<SourceFile>, problemOf: (node: ts.Node) => string | undefined): string[] {
  const problems: string[] = [];
  for (const file of files) {
    walk(file.ast, (node) => {
      const found = problemOf(node);
      if (found !== undefined) problems.push(`${file.path}:${lineOf(file.ast, node)}: ${found}`);
    });
  }
  return problems;
}

/**
 * Reports bare tuple positions, such as `step[4]` and `step.with(4, x)`. Position 0 is allowed, because it is a tuple's
 * kind or a list's first element. So is `list.at(1)`, which is for lists: on a tuple it loses the element's type.
 */
export function positionProblems(tree: Tree): string[] {
  const product = [...tree.values()].filter(({ path }) => !NOT_PRODUCT.test(path));
  return problemsIn(product, (node) => {
    const position = positionOf(node);
    if (position === undefined || !ts.isNumericLiteral(position) || position.text === "0") return undefined;
    return `bare position ${position.text}; destructure by name, or use a named index such as PutAt.value`;
  });
}

function positionOf(node: ts.Node): ts.Node | undefined {
  if (ts.isElementAccessExpression(node)) return node.argumentExpression;
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return undefined;
  return node.expression.name.text === "with" ? node.arguments[0] : undefined;
}

/** Reports code that is packed to save lines: `const [a, b] = [x, y]`, the same as an assignment, and `...{ a, b }`. */
export function packingProblems(tree: Tree): string[] {
  return problemsIn(tree.values(), (node) => {
    if (ts.isSpreadAssignment(node) && ts.isObjectLiteralExpression(unwrapped(node.expression))) {
      return "a spread of an object literal; write its properties in place";
    }
    if (ts.isVariableDeclaration(node) && ts.isArrayBindingPattern(node.name) && isPlainList(node.initializer)) {
      return "several declarations packed into one; declare each variable by itself";
    }
    if (ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.EqualsToken) {
      if (!ts.isArrayLiteralExpression(node.left) || !isPlainList(node.right) || isSwap(node)) return undefined;
      return "several assignments packed into one; assign each variable by itself";
    }
    return undefined;
  });
}

function unwrapped(node: ts.Expression): ts.Expression {
  const isWrapper = ts.isParenthesizedExpression(node) || ts.isAsExpression(node) || ts.isSatisfiesExpression(node);
  return isWrapper ? unwrapped(node.expression) : node;
}

/** Whether an expression is an array literal without a spread. */
function isPlainList(node: ts.Expression | undefined): boolean {
  const inner = node && unwrapped(node);
  return inner !== undefined && ts.isArrayLiteralExpression(inner) && !inner.elements.some(ts.isSpreadElement);
}

/** Whether both sides have the same elements, in any order. */
function isSwap({ left, right }: ts.BinaryExpression): boolean {
  const sorted = (side: ts.Expression): string => {
    const { elements } = unwrapped(side) as ts.ArrayLiteralExpression;
    return String(elements.map((element) => unwrapped(element).getText()).sort());
  };
  return sorted(left) === sorted(right);
}

/** Reports comparisons such as `clusterVersion >= 3`, which do not say what they are about. */
export function versionProblems(tree: Tree): string[] {
  const comparison = /(?:[cC]lusterVersion(?:\(\))?|versions\.cluster|context\.rules) (?:[<>]=?|[!=]==) [1-9]/g;
  return [...tree.values()]
    .filter(({ path }) => !NOT_PRODUCT.test(path))
    .flatMap(({ path, text }) =>
      (text.match(comparison) ?? []).map((found) => `${path}: ${found}; use followsOldRule(), or a named constant`),
    );
}
