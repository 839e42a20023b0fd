// Turns an ES module of a simulated service into the body of a function, and lists what it imports and exports. Every
// other token keeps its line and its column, so stack traces need no source map. loader.ts, which calls the function at
// each start of the service, provides the imported names through a `with` scope.

import { parse, type AnyNode, type Identifier, type Literal, type Options, type Program } from "acorn";

/** Stands in for the keyword `import` in `import()` and `import.meta`, and is as long. */
export const IMPORTER = "imp$rt";
/** Holds a default export that has no name. */
const DEFAULT = "$default";

/** One name of another module. The name "*" is that module's namespace. */
export interface Binding {
  readonly from: string;
  readonly name: string;
}

export interface ModuleSyntax {
  /** The specifiers of all static imports, in the order of their evaluation. */
  readonly requests: string[];
  /** By local name. */
  readonly imports: Map<string, Binding>;
  /** The local name of each export. */
  readonly exports: Map<string, string>;
  /** By exported name. */
  readonly reexports: Map<string, Binding>;
  /** The specifiers of `export *`. */
  readonly stars: string[];
  /** The specifiers that are imported with `type: "json"`. */
  readonly json: Set<string>;
  hasTopLevelAwait: boolean;
}

/** `text` overwrites the start of a range, and blanks overwrite its rest. */
export interface Edit {
  readonly start: number;
  readonly end: number;
  readonly text: string;
}

const OPTIONS: Options = { ecmaVersion: "latest", preserveParens: true };
const DYNAMIC_IMPORT = /\bimport\s*\(/;
/** A source without a match has no `await`, `import()` or `import.meta`, so its syntax tree need not be searched. */
const AWAIT_OR_IMPORT_EXPRESSION = /\bawait\b|\bimport\s*[(.]/;

/** @throws SyntaxError */
export function rewriteModule(source: string): { code: string; syntax: ModuleSyntax } {
  const program = parse(source, { ...OPTIONS, sourceType: "module" });
  const syntax: ModuleSyntax = {
    requests: [],
    imports: new Map(),
    exports: new Map(),
    reexports: new Map(),
    stars: [],
    json: new Set(),
    hasTopLevelAwait: false,
  };
  const edits = program.body.flatMap((statement) => noteAndStrip(statement, syntax));
  if (AWAIT_OR_IMPORT_EXPRESSION.test(source)) {
    edits.push(...importerEdits(program));
    syntax.hasTopLevelAwait = hasTopLevelAwait(program);
  }
  return { code: applied(source, edits), syntax };
}

/** CommonJS needs only `import()` replaced. @throws SyntaxError */
export function rewriteScript(source: string): string {
  if (!DYNAMIC_IMPORT.test(source)) return source;
  return applied(source, importerEdits(parse(source, { ...OPTIONS, sourceType: "commonjs" })));
}

/** Notes an import or export in `syntax`, and returns the edits that remove its keywords. */
function noteAndStrip(node: Program["body"][number], syntax: ModuleSyntax): Edit[] {
  const { start, end } = node;
  const from = "source" in node && node.source ? String(node.source.value) : undefined;
  if (from !== undefined) syntax.requests.push(from);
  if ("attributes" in node && node.attributes.some(({ value }) => value.value === "json")) {
    syntax.json.add(from as string);
  }
  switch (node.type) {
    case "ImportDeclaration":
      for (const each of node.specifiers) {
        const impliedName = each.type === "ImportDefaultSpecifier" ? "default" : "*";
        const name = each.type === "ImportSpecifier" ? nameOf(each.imported) : impliedName;
        syntax.imports.set(each.local.name, { from: from as string, name });
      }
      return [{ start, end, text: ";" }];
    case "ExportAllDeclaration":
      if (node.exported) {
        syntax.reexports.set(nameOf(node.exported), { from: from as string, name: "*" });
      } else {
        syntax.stars.push(from as string);
      }
      return [{ start, end, text: ";" }];
    case "ExportNamedDeclaration":
      for (const { exported, local } of node.specifiers) {
        if (from === undefined) {
          syntax.exports.set(nameOf(exported), nameOf(local));
        } else {
          syntax.reexports.set(nameOf(exported), { from, name: nameOf(local) });
        }
      }
      for (const name of declaredBy(node.declaration)) syntax.exports.set(name, name);
      return [{ start, end: node.declaration?.start ?? end, text: ";" }];
    case "ExportDefaultDeclaration": {
      const { declaration } = node;
      // Only a named function or class binds a name. In `export default x`, the `x` is an expression.
      const isExpression = !declaration.type.endsWith("Declaration");
      const [name] = isExpression ? [] : declaredBy(declaration);
      syntax.exports.set("default", name ?? DEFAULT);
      if (name !== undefined) return [{ start, end: declaration.start, text: ";" }];
      return [
        { start, end: declaration.start, text: `;let ${DEFAULT}=` },
        // End the `let` with a semicolon, unless the statement has one after its declaration.
        { start: end, end, text: declaration.end === end ? ";" : "" },
      ];
    }
    default:
      return [];
  }
}

function nameOf(node: Identifier | Literal): string {
  return node.type === "Identifier" ? node.name : String(node.value);
}

/** Returns the names that a declaration or a pattern binds. */
export function declaredBy(node: AnyNode | null | undefined): string[] {
  switch (node?.type) {
    case "Identifier":
      return [node.name];
    case "VariableDeclaration":
      return node.declarations.flatMap(({ id }) => declaredBy(id));
    case "FunctionDeclaration":
    case "ClassDeclaration":
      return declaredBy(node.id);
    case "ObjectPattern":
      return node.properties.flatMap((each) => declaredBy(each.type === "Property" ? each.value : each));
    case "ArrayPattern":
      return node.elements.flatMap(declaredBy);
    case "AssignmentPattern":
      return declaredBy(node.left);
    case "RestElement":
      return declaredBy(node.argument);
    default:
      return [];
  }
}

function childrenOf(node: AnyNode): AnyNode[] {
  const values: unknown[] = Object.values(node).flat();
  return values.filter((value): value is AnyNode => typeof (value as AnyNode | null)?.type === "string");
}

/** Returns a node and its descendants. If `includes` rejects one, its whole subtree is left out. */
export function nodesOf(root: AnyNode, includes: (node: AnyNode) => boolean = () => true): AnyNode[] {
  const nodes = [root];
  // This is a breadth-first walk: the loop also visits the nodes that it appends.
  for (const node of nodes) for (const child of childrenOf(node)) if (includes(child)) nodes.push(child);
  return nodes;
}

function importerEdits(program: Program): Edit[] {
  const edits: Edit[] = [];
  for (const node of nodesOf(program)) {
    if (node.type === "ImportExpression" || (node.type === "MetaProperty" && node.meta.name === "import")) {
      edits.push({ start: node.start, end: node.start + IMPORTER.length, text: IMPORTER });
    }
  }
  return edits;
}

export function hasTopLevelAwait(node: AnyNode): boolean {
  if (node.type.includes("Function")) return false;
  if (node.type === "AwaitExpression" || (node.type === "ForOfStatement" && node.await)) return true;
  return (
    (node.type === "VariableDeclaration" && node.kind === "await using") || childrenOf(node).some(hasTopLevelAwait)
  );
}

/** Returns the source with the edits applied. Every line break stays. */
export function applied(source: string, edits: readonly Edit[]): string {
  let code = "";
  let position = 0;
  for (const { start, end, text } of edits.toSorted((a, b) => a.start - b.start || a.end - b.end)) {
    const blanks = source.slice(start, end).replaceAll(/[^\n]/g, " ");
    // The text takes the place of blanks only in the range's first line, so that it swallows no line break.
    const firstLineLength = blanks.includes("\n") ? blanks.indexOf("\n") : blanks.length;
    const overwritten = Math.min(text.length, firstLineLength);
    code += source.slice(position, start) + text + blanks.slice(overwritten);
    position = end;
  }
  return code + source.slice(position);
}
