// The compiler pass with which the lab tester instruments a student's code, so that work.ts can stop an endless loop.

import { PRICE } from "./work.js";

/** The name under which compiled code finds `spend` of work.ts, which counts steps and throws if there are too many. */
export const SPEND = "__kvraftSpend";

interface Node {
  readonly kind: number;
  /** The body of a function. */
  readonly body?: Node;
  /** The body of a loop. */
  readonly statement?: Node;
  readonly statements?: readonly Node[];
}

/** The part of TypeScript's compiler API that rewrites syntax trees. */
export interface Rewriter {
  readonly factory: {
    createIdentifier(name: string): Node;
    createNumericLiteral(value: number): Node;
    createCallExpression(callee: Node, types: undefined, args: readonly Node[]): Node;
    createExpressionStatement(expression: Node): Node;
    createComma(left: Node, right: Node): Node;
    createBlock(statements: readonly Node[], isMultiLine: boolean): Node;
    updateBlock(block: Node, statements: readonly Node[]): Node;
  };
  isFunctionLike(node: Node): boolean;
  isIterationStatement(node: Node, looksIntoLabels: boolean): boolean;
  isAwaitExpression(node: Node): boolean;
  isBlock(node: Node): boolean;
  forEachChild(node: Node, visit: (child: Node) => boolean): boolean | undefined;
  visitEachChild(node: Node, visit: (child: Node) => Node, context: unknown): Node;
  setSourceMapRange(node: Node, range: Node): Node;
}

/** Returns a transformer that starts the body of each loop and each function with a call of `spend`. */
export function countingWork(ts: Rewriter): (context: unknown) => (file: Node) => Node {
  const { factory } = ts;
  const awaits = (node: Node): boolean =>
    ts.isAwaitExpression(node) || (!ts.isFunctionLike(node) && ts.forEachChild(node, awaits) === true);

  const counted = (body: Node, owner: Node): Node => {
    const steps = factory.createNumericLiteral(ts.forEachChild(owner, awaits) ? PRICE.await : 1);
    const call = factory.createCallExpression(factory.createIdentifier(SPEND), undefined, [steps]);
    // An error that the call throws then points to the line of the loop or the function.
    ts.setSourceMapRange(call, owner);
    const statement = factory.createExpressionStatement(call);
    if (ts.isBlock(body)) return factory.updateBlock(body, [statement, ...body.statements!]);
    return ts.isFunctionLike(owner) ? factory.createComma(call, body) : factory.createBlock([statement, body], true);
  };

  const bodyOf = (node: Node): Node | undefined => {
    if (ts.isFunctionLike(node)) return node.body;
    return ts.isIterationStatement(node, false) ? node.statement : undefined;
  };

  return (context) => {
    const visit = (node: Node): Node =>
      ts.visitEachChild(
        node,
        (child) => (child === bodyOf(node) ? counted(visit(child), node) : visit(child)),
        context,
      );
    return visit;
  };
}
