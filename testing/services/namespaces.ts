// Compiles the namespaces in a simulated service's TypeScript. Sucrase, with which typescript.ts strips the types,
// would drop them. Each passes through Sucrase as a labeled block, and then becomes a function that fills an object, as
// in the compiler's output. For example, with `ns` for the parameter that holds the namespace's object:
//
//   source     namespace A { export const x = 1; }
//   labeled    var A; $kvraftNamespace0: { export const x = 1; }
//   compiled   var A; (function (ns) { (() => { const x = 1; ns.x = x; })() })(A || (A = {}));
//
// The arrow function gives the block's declarations their own scope. In `namespace A.B`, the outer function declares
// the variable `B`, and the block may declare another `B`.
//
// TypeScript merges the blocks of namespaces that have the same name. Here each block becomes a function of its own,
// and they fill the same object.

import {
  parse,
  type AnyNode,
  type BlockStatement,
  type Declaration,
  type ExportNamedDeclaration,
  type LabeledStatement,
} from "acorn";

import { applied, declaredBy, nodesOf, type Edit } from "./module-syntax.js";

/** Matches a namespace up to its opening brace. The groups capture `export`, `declare` and the dotted name. */
const HEAD = /(?<![\w$.])(export\s+)?(declare\s+)?(?:namespace|module)[ \t]+([\w$.]+)\s*(?=\{)/g;
/** The prefix of each block's label. */
const LABEL = "$kvraftNamespace";
/** The real name of the parameter `ns` in the example above. */
const NS = "$kvraftNamespace";

/** The source text before a namespace's opening brace. */
interface Head {
  readonly start: number;
  readonly end: number;
  readonly label: string;
  readonly isExported: boolean;
  /** The parts of a dotted name. */
  readonly path: readonly [string, ...string[]];
}

type Block = LabeledStatement & { body: BlockStatement };

interface Namespace extends Head {
  readonly block: Block;
  /** The statements of the enclosing file or namespace. */
  readonly siblings: readonly AnyNode[];
  /**
   * The name with those of the enclosing namespaces, such as "A.B.". The trailing dot keeps "A." from being a prefix of
   * "AB.".
   */
  readonly fullName: string;
}

/** Returns `strip(text)` with the namespaces compiled. `refusal` makes the error for what cannot be compiled. */
export function withNamespaces(
  text: string,
  strip: (text: string) => string,
  refusal: (what: string) => Error,
): string {
  const heads = headsIn(text);
  if (heads.length === 0) return strip(text);

  // The first pass is a trial, which finds the real namespaces. It rules out the heads in strings and comments, and the
  // namespaces that hold only types.
  const trialEdits = heads.map((head) => labelEdit(head, ""));
  const trialCode = strip(applied(text, trialEdits));
  const real = namespacesIn(statementsOf(trialCode), heads);

  // The second pass starts again from the source. It labels only the real namespaces, and declares their variables.
  const edits = real.map((each) => labelEdit(each, variableDeclarationOf(each, real)));
  const code = strip(applied(text, edits));

  // Find the labeled blocks in the stripped code, and turn them into functions.
  const namespaces = namespacesIn(statementsOf(code), heads);
  const [borrowed] = namespaces.flatMap((each) => borrowedNames(each, namespaces));
  if (borrowed !== undefined) throw refusal(`the bare name "${borrowed}" from another block of a namespace`);
  return applied(code, namespaces.flatMap(asFunction));
}

function headsIn(text: string): Head[] {
  return [...text.matchAll(HEAD)].flatMap((match) => {
    const [whole, exported, ambient, name = ""] = match;
    if (ambient) return [];
    const start = match.index;
    const path = name.split(".") as [string, ...string[]];
    return { start, end: start + whole.length, label: LABEL + start, isExported: Boolean(exported), path };
  });
}

/** Returns the edit that replaces a head by its label, with `declaration` before it. */
function labelEdit({ start, end, label }: Head, declaration: string): Edit {
  return { start, end, text: `;${declaration}${label}:` };
}

function statementsOf(code: string): AnyNode[] {
  return parse(code, { ecmaVersion: "latest", allowImportExportEverywhere: true, allowAwaitOutsideFunction: true })
    .body;
}

function isBlock(node: AnyNode): node is Block {
  return node.type === "LabeledStatement" && node.label.name.startsWith(LABEL);
}

function hasValues(node: AnyNode): boolean {
  return isBlock(node) ? node.body.body.some(hasValues) : node.type !== "EmptyStatement";
}

function namespacesIn(siblings: readonly AnyNode[], heads: readonly Head[], prefix = ""): Namespace[] {
  const blocks = siblings.filter(isBlock).filter(hasValues);
  return blocks.flatMap((block) => {
    const head = heads.find(({ label }) => label === block.label.name) as Head;
    const fullName = `${prefix}${head.path.join(".")}.`;
    return [{ ...head, block, siblings, fullName }, ...namespacesIn(block.body.body, heads, fullName)];
  });
}

function namesOf(statement: AnyNode): string[] {
  const node = "declaration" in statement ? statement.declaration : statement;
  return node?.type.endsWith("Declaration") ? declaredBy(node) : [];
}

function exportsOf({ block }: Namespace): ExportNamedDeclaration[] {
  const statements: readonly AnyNode[] = block.body.body;
  return statements.filter((node) => node.type === "ExportNamedDeclaration");
}

/**
 * Returns code such as `var A;`. Returns "" if the variable exists already, because the namespace merges with a class,
 * a function, an enum or an earlier namespace.
 */
function variableDeclarationOf(namespace: Namespace, all: readonly Namespace[]): string {
  const [name] = namespace.path;
  const first = all.find(({ siblings, path }) => siblings === namespace.siblings && path[0] === name);
  if (first !== namespace || namespace.siblings.flatMap(namesOf).includes(name)) return "";
  return `${namespace.isExported ? "export " : ""}var ${name};`;
}

/**
 * Returns the names that this block seems to take from other blocks of the same or an enclosing namespace, such as `x`
 * in `namespace A { export const x = 1 } namespace A { f(x) }`. TypeScript rewrites that `x` to `A.x`. Here it would be
 * out of scope, so the caller refuses the file.
 */
function borrowedNames(namespace: Namespace, all: readonly Namespace[]): string[] {
  const { block, fullName } = namespace;
  const sameOrOuter = all.filter((other) => fullName.startsWith(other.fullName));
  // The names of this block, and of the blocks around it, are in scope.
  const otherBlocks = sameOrOuter.filter((other) => !contains(other.block, block));

  const nodes = nodesOf(block, (node) => !isBlock(node));
  const properties = nodes.flatMap((node) => (node.type === "MemberExpression" && !node.computed ? node.property : []));
  const ownNames = [...namespace.path, ...block.body.body.flatMap(namesOf)];
  const isUsed = (name: string): boolean =>
    nodes.some((node) => node.type === "Identifier" && node.name === name && !properties.includes(node));
  return otherBlocks
    .flatMap(exportsOf)
    .flatMap(namesOf)
    .filter((name) => !ownNames.includes(name) && isUsed(name));
}

function contains(outer: Block, inner: Block): boolean {
  return outer.start <= inner.start && inner.end <= outer.end;
}

/** Returns the edits that turn the labeled form into the compiled form, as in the example at the top of this file. */
function asFunction(namespace: Namespace): Edit[] {
  const { block, path } = namespace;
  const [outer, ...inner] = path;
  // For `namespace A.B`, the function gets `A`, and steps down to `B` with `var B = ns = ns.B ??= {};`.
  const descents = inner.map((name) => `var ${name} = ${NS} = ${NS}.${name} ??= {};`);

  // Remove each `export` keyword, and publish the names after their declaration.
  const exports = exportsOf(namespace).flatMap(({ start, end, declaration }) => {
    if (!declaration) return [{ start, end, text: ";" }];
    return [
      { start, end: declaration.start, text: "" },
      { start: end, end, text: `;${publish(declaration)}` },
    ];
  });

  // The opening takes the place of the label, so the block becomes the body of the arrow function.
  const opening = `(function (${NS}) {${descents.join("")}(() =>`;
  const closing = `)()})(${outer} || (${outer} = {}));`;
  return [
    { start: block.start, end: block.body.start, text: opening },
    ...exports,
    { start: block.end, end: block.end, text: closing },
  ];
}

/** Returns the code that makes the declared names properties of the namespace. */
function publish(declaration: Declaration): string {
  const isMutable = declaration.type === "VariableDeclaration" && declaration.kind !== "const";
  const statements = declaredBy(declaration).map((name) => {
    if (!isMutable) return `${NS}.${name} = ${name};`;

    // The variable may be that of an inner namespace or enum, which compile to a `var` without a value. If an earlier
    // block has published an object under that name, the variable takes that object, so that the two merge.
    const merge = `if (${name} === void 0) ${name} = ${NS}.${name};`;
    // The property follows the variable. For `x`, this yields `get: () => x, set: (x$) => x = x$`.
    const accessors = `get: () => ${name}, set: (${name}$) => ${name} = ${name}$`;
    const descriptor = `{ enumerable: true, configurable: true, ${accessors} }`;
    return `${merge}globalThis.Object.defineProperty(${NS}, "${name}", ${descriptor});`;
  });
  return statements.join("");
}
