// Compares the type declarations of two builds by walking each export's old and new type side by side.
//
// Plain assignability does not work here: a class with private fields is nominal, so its two builds are never
// assignable to each other. The walk tracks variance instead. An input (a parameter or option) must accept all that it
// accepted and require nothing new. An output (a result) must keep its members and gain no new kind of value, such as
// null.
import { join, sep } from "node:path";

import ts from "@typescript/typescript6";

import { ROOT } from "../harness/documents.js";
import type { Build } from "./build.js";

const { ObjectFlags, SignatureKind, SymbolFlags, TypeFlags } = ts;
const MAX_DEPTH = 7;
const MAX_TYPE_ARGUMENT_DEPTH = 4;

const OPTIONS: ts.CompilerOptions = {
  strict: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ESNext,
  lib: ["lib.esnext.d.ts"],
  types: ["node"],
  typeRoots: [join(ROOT, "node_modules/@types")],
};

/**
 * All comparisons need the declarations of the language, of Node and of the current build, so each file is parsed only
 * once.
 */
const parsed = new Map<string, ts.SourceFile | undefined>();
const uncached = ts.createCompilerHost(OPTIONS);
const host: ts.CompilerHost = {
  ...uncached,
  getSourceFile(name, ...rest) {
    if (!parsed.has(name)) parsed.set(name, uncached.getSourceFile(name, ...rest));
    return parsed.get(name);
  },
};

/** Creates a program from `roots`. `unsaved` has the text of files that are not on the disk, by path. */
export function compile(roots: readonly string[], unsaved: Readonly<Record<string, string>> = {}): ts.Program {
  return ts.createProgram(roots, OPTIONS, {
    ...host,
    getSourceFile: (name, options) =>
      name in unsaved ? ts.createSourceFile(name, unsaved[name], options) : host.getSourceFile(name, options),
  });
}

/** A named type alone is "either": only its use in a function says whether callers pass it in or receive it. */
type Direction = "input" | "output" | "either";
const OPPOSITE = { input: "output", output: "input", either: "either" } as const;

interface Pair {
  readonly was: ts.Type;
  readonly is: ts.Type;
  /** How a user reaches the type, such as "startNode(options).dataDir". */
  readonly path: string;
  readonly direction: Direction;
  readonly depth: number;
}

/** Returns one line for each declaration of `release` that `build` has lost or changed incompatibly. */
export function incompatibleDeclarations(release: Build, build: Build): string[] {
  return new Comparison(release, build).run();
}

class Comparison {
  readonly #release: Build;
  readonly #build: Build;
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  readonly #queue: Pair[] = [];
  readonly #visited = new Map<ts.Type, Pair[]>();
  readonly #problems = new Set<string>();

  constructor(release: Build, build: Build) {
    this.#release = release;
    this.#build = build;
    const roots = [...release.declarations.values(), ...build.declarations.values()];
    this.#program = compile(roots);
    this.#checker = this.#program.getTypeChecker();
  }

  run(): string[] {
    for (const [specifier, file] of this.#release.declarations) {
      const exported = this.#exportsOf(this.#build.declarations.get(specifier));
      for (const [name, was] of this.#exportsOf(file)) this.#compareExport(name, specifier, was, exported.get(name));
    }
    // Breadth first, so that each problem is reported under its shortest path.
    for (const pair of this.#queue) this.#compare(pair);
    return [...this.#problems];
  }

  #report(problem: string): void {
    this.#problems.add(`type: ${problem}`);
  }

  #exportsOf(file: string | undefined): Map<string, ts.Symbol> {
    if (file === undefined) return new Map();
    const source = this.#program.getSourceFile(file);
    if (source === undefined) throw new Error(`${file} does not exist; run \`npm run build\``);
    const checker = this.#checker;
    const resolve = (symbol: ts.Symbol) =>
      symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    const symbols = checker.getExportsOfModule(checker.getSymbolAtLocation(source)!);
    return new Map(symbols.map((symbol) => [symbol.name, resolve(symbol)]));
  }

  #compareExport(path: string, specifier: string, was: ts.Symbol, is: ts.Symbol | undefined): void {
    const checker = this.#checker;
    const meanings = [
      [SymbolFlags.Type, "either", (symbol: ts.Symbol) => checker.getDeclaredTypeOfSymbol(symbol)],
      [SymbolFlags.Value, "output", (symbol: ts.Symbol) => checker.getTypeOfSymbol(symbol)],
    ] as const;
    for (const [meaning, direction, typeOf] of meanings) {
      if (!(was.flags & meaning)) continue;
      if (is === undefined || !(is.flags & meaning)) {
        this.#report(`${path} of ${specifier} is gone`);
      } else {
        this.#queue.push({ was: typeOf(was), is: typeOf(is), path, direction, depth: 0 });
      }
    }
  }

  #enqueue(parent: Pair, was: ts.Type, is: ts.Type, path: string, direction = parent.direction): void {
    this.#queue.push({ was, is, path, direction, depth: parent.depth + 1 });
  }

  #compare(nullable: Pair): void {
    if (nullable.depth > MAX_DEPTH || isUnconstrained(nullable.was) || isUnconstrained(nullable.is)) return;
    this.#compareKinds(nullable);
    const checker = this.#checker;
    const was = checker.getNonNullableType(nullable.was);
    const is = checker.getNonNullableType(nullable.is);
    // The package creates the instances of its own classes, even those that a caller passes back in.
    const direction = was.isClass() ? "output" : nullable.direction;
    const pair = { ...nullable, was, is, direction };
    const { path } = pair;

    if (direction !== "either" && was.flags & TypeFlags.Object && this.#isBuiltIn(was) && was.symbol !== is.symbol) {
      const fits = direction === "input" ? checker.isTypeAssignableTo(was, is) : checker.isTypeAssignableTo(is, was);
      if (!fits) this.#report(`${path} was ${checker.typeToString(was)} and is ${checker.typeToString(is)}`);
      return;
    }
    const visited = this.#visited.get(was) ?? [];
    if (visited.some((other) => other.is === is && other.direction === direction)) return;
    this.#visited.set(was, [...visited, pair]);

    if (direction !== "output") this.#compareLiterals(pair);
    if (this.#isBuiltInGeneric(was) && was.symbol === is.symbol) {
      const olds = checker.getTypeArguments(was);
      const news = checker.getTypeArguments(is as ts.TypeReference);
      for (const [i, inner] of olds.entries()) {
        if (news[i] !== undefined) this.#enqueue(pair, inner, news[i], isPromise(was) ? path : `${path}[]`);
      }
      return;
    }
    const oldValues = was.getStringIndexType();
    const newValues = is.getStringIndexType();
    if (oldValues !== undefined && newValues !== undefined) this.#enqueue(pair, oldValues, newValues, `${path}[name]`);
    this.#compareMembers(pair);
    for (const kind of [SignatureKind.Call, SignatureKind.Construct]) this.#compareSignatures(pair, kind);
  }

  #compareKinds({ was, is, path, direction }: Pair): void {
    const olds = variantsOf(was).map(kindOf);
    const news = variantsOf(is).map(kindOf);
    if (direction === "input") {
      for (const kind of olds) if (!news.includes(kind)) this.#report(`${path} no longer accepts ${kind}`);
    }
    if (direction === "output" && !(was.flags & TypeFlags.Void)) {
      for (const kind of news) if (!olds.includes(kind)) this.#report(`${path} can now be ${kind}`);
    }
  }

  #compareLiterals({ was, is, path }: Pair): void {
    for (const variant of variantsOf(was)) {
      if (variant.isLiteral() && !this.#checker.isTypeAssignableTo(variant, is)) {
        this.#report(`${path} no longer has the value ${JSON.stringify(variant.value)}`);
      }
    }
  }

  #compareMembers(pair: Pair): void {
    const { was, is, path, direction } = pair;
    const olds = this.#membersOf(was, this.#release);
    const news = this.#membersOf(is);
    for (const [name, members] of olds) {
      const successors = news.get(name);
      if (successors === undefined) {
        this.#report(`${path}.${name} is gone`);
      } else if (members.length === 1 && successors.length === 1) {
        // Members that several variants of a union share cannot be paired.
        this.#enqueue(pair, this.#typeOf(members[0]!), this.#typeOf(successors[0]!), `${path}.${name}`);
      }
    }
    if (direction !== "input" || was.isUnion() || is.isUnion() || olds.size === 0) return;
    for (const [name, [member]] of this.#membersOf(is, this.#build)) {
      if (isRequired(member) && !isRequired(olds.get(name)?.[0])) this.#report(`${path}.${name} is now required`);
    }
  }

  #compareSignatures(pair: Pair, kind: ts.SignatureKind): void {
    const { direction } = pair;
    const [olds, news] = [pair.was, pair.is].map((type) => this.#checker.getSignaturesOfType(type, kind)) as [
      ts.Signature[],
      ts.Signature[],
    ];
    const path = kind === SignatureKind.Construct ? `new ${pair.path}` : pair.path;
    if (olds.length === 0) return;
    if (news.length < olds.length) return this.#report(`${path} has lost a signature`);
    // If overloads were added, the old signature may be any of them.
    if (news.length > olds.length) return;
    for (const [i, was] of olds.entries()) {
      const is = news[i]!;
      // A constructor whose comment says "Use `connect`" is not public.
      if (kind === SignatureKind.Construct && /\bUse `\w+`/.test(was.declaration?.getFullText() ?? "")) continue;
      if (direction === "output" && this.#requiredCount(is) > this.#requiredCount(was)) {
        this.#report(`${path} requires more arguments`);
      }
      for (const [j, parameter] of was.parameters.entries()) {
        const parameterPath = `${path}(${parameter.name.replace(/^__\d+$/, "options")})`;
        const successor = is.parameters[j];
        if (successor === undefined) {
          this.#report(`${parameterPath} is gone`);
        } else {
          this.#enqueue(pair, this.#typeOf(parameter), this.#typeOf(successor), parameterPath, OPPOSITE[direction]);
        }
      }
      if (kind === SignatureKind.Construct) continue;
      const oldResult = was.getReturnType();
      const newResult = is.getReturnType();
      if (direction !== "input" && isPromise(oldResult) !== isPromise(newResult)) {
        this.#report(`${path}() ${isPromise(newResult) ? "now returns" : "no longer returns"} a promise`);
      } else {
        this.#enqueue(pair, oldResult, newResult, `${path}()`);
      }
    }
  }

  #typeOf(symbol: ts.Symbol): ts.Type {
    return this.#checker.getTypeOfSymbol(symbol);
  }

  #requiredCount({ parameters }: ts.Signature): number {
    return parameters.filter(
      ({ valueDeclaration: node }) =>
        node !== undefined && ts.isParameter(node) && !node.dotDotDotToken && !this.#checker.isOptionalParameter(node),
    ).length;
  }

  /** Returns the members of all variants by name. With `owner`, only the public ones that this build declares. */
  #membersOf(type: ts.Type, owner?: Build): Map<string, ts.Symbol[]> {
    const members = new Map<string, ts.Symbol[]>();
    for (const variant of variantsOf(type)) {
      if (!(variant.flags & (TypeFlags.Object | TypeFlags.Intersection))) continue;
      for (const member of variant.getProperties()) {
        if (owner !== undefined && !member.declarations?.some((node) => isIn(node, owner) && isPublic(node))) continue;
        // The compiler's name for a symbol key ends in a number that differs between builds.
        const name = member.name.replace(/^__@(\w+)@\d+$/, "[Symbol.$1]");
        members.set(name, [...(members.get(name) ?? []), member]);
      }
    }
    return members;
  }

  #isDeclaredElsewhere(type: ts.Type): boolean {
    return type.getSymbol()?.declarations?.every((node) => !isIn(node, this.#release)) ?? false;
  }

  /** Whether the type is an instance of a generic type of the language or of Node, such as Promise or Array. */
  #isBuiltInGeneric(type: ts.Type): type is ts.TypeReference {
    return ((type as ts.ObjectType).objectFlags & ObjectFlags.Reference) !== 0 && this.#isDeclaredElsewhere(type);
  }

  /** Whether the type consists only of types that both builds share, so that assignability can judge it. */
  #isBuiltIn(type: ts.Type, depth = 0): boolean {
    if (depth >= MAX_TYPE_ARGUMENT_DEPTH) return false;
    return variantsOf(type).every((variant) => {
      if (!(variant.flags & (TypeFlags.Object | TypeFlags.Intersection | TypeFlags.TypeParameter))) return true;
      if (!this.#isBuiltInGeneric(variant)) return variant.isClassOrInterface() && this.#isDeclaredElsewhere(variant);
      const typeArguments = this.#checker
        .getTypeArguments(variant)
        .slice(0, variant.target.typeParameters?.length ?? 0);
      return typeArguments.every((inner) => this.#isBuiltIn(inner, depth + 1));
    });
  }
}

const variantsOf = (type: ts.Type): readonly ts.Type[] => (type.isUnion() ? type.types : [type]);
const isPromise = (type: ts.Type): boolean => type.getSymbol()?.name === "Promise";
const isRequired = (member?: ts.Symbol): boolean => member !== undefined && !(member.flags & SymbolFlags.Optional);
const isIn = (node: ts.Node, build: Build): boolean =>
  node.getSourceFile().fileName.startsWith(join(build.directory, "dist") + sep);

function isUnconstrained({ flags }: ts.Type): boolean {
  return (flags & (TypeFlags.Any | TypeFlags.Unknown | TypeFlags.TypeParameter | TypeFlags.Never)) !== 0;
}

function kindOf({ flags }: ts.Type): string {
  if (flags & TypeFlags.StringLike) return "a string";
  if (flags & TypeFlags.NumberLike) return "a number";
  if (flags & TypeFlags.BooleanLike) return "a boolean";
  if (flags & TypeFlags.Null) return "null";
  return flags & TypeFlags.VoidLike ? "undefined" : "an object";
}

function isPublic(node: ts.Declaration): boolean {
  const name = ts.getNameOfDeclaration(node);
  if (name !== undefined && ts.isPrivateIdentifier(name)) return false;
  if (ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier) return false;
  return !ts.getJSDocTags(node).some((tag) => tag.tagName.text === "internal");
}
