// Finds the declarations that a release's entry points reach, and whose text differs in a later build.
//
// declarations.ts judges whether a change is compatible, but it cannot foresee every program: a reordered overload or
// an `any` changes what TypeScript infers. So this file reports every change. It ignores only comments, `@internal`
// members, the order of members with different names, and the file that holds a declaration.
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";

import ts from "@typescript/typescript6";

/** The declaration file of each import specifier, as in `Build.declarations`. */
type EntryPoints = ReadonlyMap<string, string>;

export interface Change {
  readonly name: string;
  /** A hash of the old and the new text. */
  readonly fingerprint: string;
  /** The lines that only one of the texts has. It is empty if only their order differs. */
  readonly difference: readonly string[];
}

export interface SafeChange extends Pick<Change, "name" | "fingerprint"> {
  /** Why no program can break. */
  readonly reason: string;
}

interface Declaration {
  readonly lines: readonly string[];
  /** The package's own declarations that the text names. */
  readonly references: readonly ts.Symbol[];
}

/** Only the package's own names need resolving, so the declarations of the language and of Node are not loaded. */
const OPTIONS: ts.CompilerOptions = { module: ts.ModuleKind.NodeNext, noLib: true, types: [] };
/** These keywords depend on how a declaration's file exports it. */
const FILE_KEYWORDS = [ts.SyntaxKind.ExportKeyword, ts.SyntaxKind.DeclareKeyword, ts.SyntaxKind.DefaultKeyword];

/** Returns the changes from `release` to `build`, sorted by name. */
export function changedDeclarations(release: EntryPoints, build: EntryPoints): Change[] {
  const olds = new Declarations(release);
  const news = new Declarations(build);
  const changes = new Map<string, Change>();
  const visited = new Map<ts.Symbol, (ts.Symbol | undefined)[]>();
  // The builds are walked side by side, because several files may declare the same name.
  const queue: [was: ts.Symbol, is: ts.Symbol | undefined][] = [];
  for (const specifier of release.keys()) queue.push([olds.entryPoint(specifier)!, news.entryPoint(specifier)]);

  for (const [was, is] of queue) {
    const successors = visited.get(was) ?? [];
    if (successors.includes(is)) continue;
    visited.set(was, [...successors, is]);

    if (isModule(was)) {
      const exported = news.exportsOf(is);
      for (const [name, symbol] of olds.exportsOf(was)) queue.push([symbol, exported.get(name)]);
      continue;
    }
    const { lines, references } = olds.read(was);
    if (is !== undefined && isDeepStrictEqual(lines, news.read(is).lines)) {
      for (const [i, reference] of references.entries()) queue.push([reference, news.read(is).references[i]]);
      continue;
    }
    // A member may have moved, for example to a base class, so the nearest declaration of the same name succeeds.
    const reached = is === undefined ? [] : news.reachedFrom(is);
    for (const reference of references) {
      const successor = reached.find((symbol) => nameOf(symbol) === nameOf(reference));
      if (successor !== undefined) queue.push([reference, successor]);
    }
    // A newly reached declaration has no old text to be compared with, so it counts as a part of this change.
    const oldNames = new Set(olds.reachedFrom(was).map(nameOf));
    const parts = reached.filter((symbol) => symbol === is || !oldNames.has(nameOf(symbol)));
    const newLines = parts.flatMap((symbol) => news.read(symbol).lines);
    const change = changeOf(nameOf(was), lines, newLines);
    changes.set(change.fingerprint, change);
  }
  return [...changes.values()].sort((a, b) => a.name.localeCompare(b.name, "en"));
}

/** Returns one message for each change that `safe` does not list, and for each entry that matches no change. */
export function mismatches(changes: readonly Change[], safe: readonly SafeChange[]): string[] {
  const isMissingFrom = (list: readonly (Change | SafeChange)[]) => (item: Change | SafeChange) =>
    !list.some(({ name, fingerprint }) => name === item.name && fingerprint === item.fingerprint);
  const unlisted = changes.filter(isMissingFrom(safe)).map(({ name, fingerprint, difference }) => {
    const advice = `undo that, or list it in SAFE_CHANGES with the fingerprint ${fingerprint}`;
    return [`${name} has changed${difference.length === 0 ? " its order" : ""}; ${advice}`, ...difference].join("\n");
  });
  const stale = safe
    .filter(isMissingFrom(changes))
    .map(({ name, fingerprint }) => `${name} has no change with the fingerprint ${fingerprint}; remove that entry`);
  return [...unlisted, ...stale];
}

function changeOf(name: string, was: readonly string[], is: readonly string[]): Change {
  const hash = createHash("sha256").update(JSON.stringify([was, is]));
  const removed = was.filter((line) => !is.includes(line)).map((line) => `- ${line}`);
  const added = is.filter((line) => !was.includes(line)).map((line) => `+ ${line}`);
  return { name, fingerprint: hash.digest("hex").slice(0, 12), difference: [...removed, ...added] };
}

/** Reads the declarations of one build as text that does not depend on their files. */
class Declarations {
  readonly #entryPoints: EntryPoints;
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  readonly #cache = new Map<ts.Symbol, Declaration>();

  constructor(entryPoints: EntryPoints) {
    this.#entryPoints = entryPoints;
    this.#program = ts.createProgram([...entryPoints.values()], OPTIONS);
    this.#checker = this.#program.getTypeChecker();
  }

  entryPoint(specifier: string): ts.Symbol | undefined {
    const file = this.#entryPoints.get(specifier);
    if (file === undefined) return undefined;
    const source = this.#program.getSourceFile(file);
    if (source === undefined) throw new Error(`${file} does not exist; run \`npm run build\``);
    return this.#checker.getSymbolAtLocation(source);
  }

  /** Returns the exports of a module that are not `@internal`, by name. */
  exportsOf(module: ts.Symbol | undefined): Map<string, ts.Symbol> {
    const exported = new Map<string, ts.Symbol>();
    for (const symbol of module === undefined ? [] : this.#checker.getExportsOfModule(module)) {
      const target = this.#resolve(symbol);
      if (target === undefined || [symbol, target].some(({ declarations }) => declarations?.every(isInternal))) {
        continue;
      }
      exported.set(symbol.name, target);
    }
    return exported;
  }

  /** Returns a declaration and all that it reaches, the nearest first. */
  reachedFrom(start: ts.Symbol): ts.Symbol[] {
    const reached = new Set([start]);
    for (const symbol of reached) for (const reference of this.read(symbol).references) reached.add(reference);
    return [...reached];
  }

  read(symbol: ts.Symbol): Declaration {
    if (!this.#cache.has(symbol)) {
      const references: ts.Symbol[] = [];
      const nodes = isModule(symbol) ? [] : symbol.declarations!;
      const overloads = nodes.every(isInternal) ? nodes : nodes.filter((node) => !isInternal(node));
      const text = overloads.flatMap((node) => this.#tokensOf(node, references)).join(" ");
      this.#cache.set(symbol, { lines: text.split(/(?<= [;{]) /), references });
    }
    return this.#cache.get(symbol)!;
  }

  /** Returns the tokens of a node, and adds the declarations that it names to `references`. */
  #tokensOf(node: ts.Node, references: ts.Symbol[]): string[] {
    if (ts.isJSDoc(node) || FILE_KEYWORDS.includes(node.kind)) return [];
    if (ts.isIdentifier(node) || ts.isQualifiedName(node) || ts.isPropertyAccessExpression(node)) {
      const symbol = this.#checker.getSymbolAtLocation(node);
      const target = symbol && this.#resolve(symbol);
      if (target?.declarations?.some(isTopLevel)) {
        references.push(target);
        return [nameOf(target)];
      }
      // Two modules of Node may export the same name.
      const imported = symbol?.declarations?.find(ts.isImportSpecifier);
      if (imported !== undefined) {
        const from = imported.parent.parent.parent.moduleSpecifier.getText();
        return [`${from}.${(imported.propertyName ?? imported.name).text}`];
      }
    }
    if (ts.isToken(node)) return [node.getText()];
    return childrenOf(node).flatMap((child) => this.#tokensOf(child, references));
  }

  /** Follows imports and exports to the declared symbol. Returns undefined if the package does not declare it. */
  #resolve(symbol: ts.Symbol): ts.Symbol | undefined {
    const target = symbol.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol;
    return target.declarations?.length ? target : undefined;
  }
}

/** Returns the children of a node that count as its text. */
function childrenOf(node: ts.Node): readonly ts.Node[] {
  const children = node.getChildren().filter((child) => !isInternal(child));
  // The compiler writes `import("./file.js").Name` for a type that the source does not import.
  if (ts.isImportTypeNode(node) && node.qualifier !== undefined && node.argument.getText().startsWith('".')) {
    const { qualifier } = node;
    return children.filter((child) => child.kind === ts.SyntaxKind.TypeOfKeyword || child.pos >= qualifier.pos);
  }
  if (!children.every((child) => ts.isClassElement(child) || ts.isTypeElement(child))) return children;
  // The sort is stable, so overloads keep their order.
  const keyOf = (member: ts.Node): string => (member as ts.NamedDeclaration).name?.getText() ?? "";
  return children.sort((a, b) => keyOf(a).localeCompare(keyOf(b), "en"));
}

const isModule = (symbol: ts.Symbol): boolean => symbol.declarations!.some(ts.isSourceFile);
const isTopLevel = (node: ts.Node): boolean =>
  ts.isSourceFile(node) || ts.isVariableDeclaration(node) || ts.isSourceFile(node.parent);

/** A default export's symbol is called "default", and a module's symbol is called by its path. */
const nameOf = (symbol: ts.Symbol): string => ts.getNameOfDeclaration(symbol.declarations![0])?.getText() ?? "module";

function isInternal(node: ts.Node): boolean {
  const isMember = ts.isClassElement(node) || ts.isTypeElement(node);
  if (!isMember && !ts.isExportSpecifier(node) && !isTopLevel(node)) return false;
  const commented = ts.isExportSpecifier(node) ? [node, node.parent.parent] : [node];
  return commented.flatMap(ts.getJSDocTags).some(({ tagName }) => tagName.text === "internal");
}
