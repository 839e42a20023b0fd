// Compiles the namespaces in a simulated service's TypeScript. Sucrase, with which typescript.ts strips the types,
// would drop them. Each passes through Sucrase as a labeled block, and then becomes a function that fills an object, as
// in the compiler's output.

import {
  parse,
  type AnyNode,
  type BlockStatement,
  type Declaration,
  type ExportNamedDeclaration,
  type LabeledStatement,
} from "acorn";

import { applied, declaredBy, nodesOf, type Edit } from "./module-syntax.js";

const HEAD = /(?<![\w$.])(export\s+)?(declare\s+)?(?:namespace|module)[ \t]+([\w$.]+)\s*(?=\{)/g;
const LABEL = "$kvraftNamespace";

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
  /** It includes the names of the enclosing namespaces. */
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
  // A first pass rules out the heads in strings and comments, and the namespaces that hold only types.
  const labels = heads.map((head) => ({ ...head, text: `;${head.label}:` }));
  const found = namespacesIn(statementsOf(strip(applied(text, labels))), heads);
  const declarations = found.map((each) => ({ ...each, text: `;${variableOf(each, found)}${each.label}:` }));
  const code = strip(applied(text, declarations));
  const namespaces = namespacesIn(statementsOf(code), heads);
  const [name] = namespaces.flatMap((each) => borrowedNames(each, namespaces));
  if (name !== undefined) throw refusal(`the bare name "${name}" from another block of a namespace`);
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

/** A namespace needs no variable if it merges with a class, a function, an enum or an earlier namespace. */
function variableOf(namespace: Namespace, all: readonly Namespace[]): string {
  const [name] = namespace.path;
  const first = all.find(({ siblings, path }) => siblings === namespace.siblings && path[0] === name);
  if (first !== namespace || namespace.siblings.flatMap(namesOf).includes(name)) return "";
  return `${namespace.isExported ? "export " : ""}var ${name};`;
}

/** Returns the exports of merged blocks that this block may use as variables. They are not in its scope. */
function borrowedNames(namespace: Namespace, all: readonly Namespace[]): string[] {
  const { block, fullName } = namespace;
  const isApart = (other: Namespace): boolean => other.block.start > block.start || other.block.end < block.end;
  const merged = all.filter((other) => fullName.startsWith(other.fullName) && isApart(other));
  const nodes = nodesOf(block, (node) => !isBlock(node));
  const properties = nodes.flatMap((node) => (node.type === "MemberExpression" && !node.computed ? node.property : []));
  const own = [...namespace.path, ...block.body.body.flatMap(namesOf)];
  const isUsed = (name: string): boolean =>
    nodes.some((node) => node.type === "Identifier" && node.name === name && !properties.includes(node));
  return merged
    .flatMap(exportsOf)
    .flatMap(namesOf)
    .filter((name) => !own.includes(name) && isUsed(name));
}

function asFunction(namespace: Namespace): Edit[] {
  const { block, path } = namespace;
  const [outer, ...inner] = path;
  const descents = inner.map((name) => `var ${name} = ${LABEL} = ${LABEL}.${name} ??= {};`);
  const exports = exportsOf(namespace).flatMap(({ start, end, declaration }) => {
    if (!declaration) return [{ start, end, text: ";" }];
    return [
      { start, end: declaration.start, text: "" },
      { start: end, end, text: `;${publish(declaration)}` },
    ];
  });
  return [
    { start: block.start, end: block.body.start, text: `(function (${LABEL}) {${descents.join("")}(() =>` },
    ...exports,
    { start: block.end, end: block.end, text: `)()})(${outer} || (${outer} = {}));` },
  ];
}

/** Returns the code that makes the declared names properties of the namespace. */
function publish(declaration: Declaration): string {
  const isMutable = declaration.type === "VariableDeclaration" && declaration.kind !== "const";
  const statements = declaredBy(declaration).map((name) => {
    if (!isMutable) return `${LABEL}.${name} = ${name};`;
    // An inner namespace or enum goes on with the object of an earlier block.
    const merge = `if (${name} === void 0) ${name} = ${LABEL}.${name};`;
    const accessors = `get: () => ${name}, set: (${name}$) => ${name} = ${name}$`;
    const descriptor = `{ enumerable: true, configurable: true, ${accessors} }`;
    return `${merge}globalThis.Object.defineProperty(${LABEL}, "${name}", ${descriptor});`;
  });
  return statements.join("");
}
