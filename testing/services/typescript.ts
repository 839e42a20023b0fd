// Turns TypeScript into JavaScript that does what the compiler's output does, and keeps its lines. Sucrase does the
// work. This file chooses its options, mends what it emits differently, and refuses what it would get wrong.

import { parse, type AnyNode, type Program, type PropertyDefinition } from "acorn";
import { transform, type Options } from "sucrase";

import { KvraftError } from "../../runtime/index.js";
import { applied, awaits, declaredBy, nodesOf, rewriteModule } from "./module-syntax.js";
import { withNamespaces } from "./namespaces.js";
import type { CompilerOptions } from "./tsconfig.js";

const STRIP_TYPES: Options = { transforms: ["typescript"], disableESTransforms: true };
const TARGET_WITHOUT_FIELDS = /^es([356]|201\d|202[01])$/i;
const PARAMETER_PROPERTY = /[(,]\s*(?:(?:private|protected|public|readonly|override)\s+)+([\w$]+)/g;

export function needsBuild(file: string, what: string): KvraftError {
  const advice = "run your build, and pass the compiled entry file to cluster.run";
  return new KvraftError("NOT_SIMULATED", `${file} uses ${what}, which is not simulated; ${advice}`);
}

/** `isModule` says that the file's name or package makes it an ES module. @throws SyntaxError, KvraftError */
export function transpile(file: string, text: string, config: CompilerOptions, isModule: boolean): string {
  const options: Options = { ...STRIP_TYPES, keepUnusedImports: config.verbatimModuleSyntax === true };
  const stripped = stripTypes(file, text, options);
  const program = parseOutput(file, stripped);
  const nodes = nodesOf(program);

  const wantsCommonJs = file.endsWith(".cts") || (!isModule && /^(commonjs|node)/i.test(config.module ?? ""));
  // A file with one of these has no CommonJS form, so Node itself runs it, as an ES module.
  const needsModule = awaits(program) || nodes.some((node) => node.type === "MetaProperty" && node.meta.name !== "new");
  const hasModuleSyntax = nodes.some(({ type }) => /^(Import|Export)/.test(type));
  const becomesCommonJs = wantsCommonJs && hasModuleSyntax && !needsModule && !importsSources(file, program, config);
  const definesFields = config.useDefineForClassFields ?? !TARGET_WITHOUT_FIELDS.test(config.target ?? "");

  let code = stripped;
  if (!definesFields) {
    if (movesInitializers(file, text, nodes)) code = stripTypes(file, text, { ...options, disableESTransforms: false });
    code = withoutBareFields(file, code);
  }
  return becomesCommonJs ? toCommonJs(file, code, config) : code;
}

/** The compiler emits nothing for a file that imports "./a.ts" by that name, so Node itself runs it. */
function importsSources(file: string, { body }: Program, config: CompilerOptions): boolean {
  if (file.endsWith(".cts") || config.rewriteRelativeImportExtensions === true) return false;
  return body.some((node) => "source" in node && /^\..*\.m?ts$/.test(String(node.source?.value)));
}

function stripTypes(file: string, text: string, options: Options): string {
  const strip = (source: string): string => runSucrase(file, source, options);
  try {
    return withNamespaces(text, strip, (what) => needsBuild(file, what));
  } catch (error) {
    // If the cause lies outside the namespaces, this throws the more precise error.
    parseOutput(file, strip(text));
    throw error instanceof KvraftError ? error : needsBuild(file, `syntax in a namespace (${String(error)})`);
  }
}

function runSucrase(file: string, text: string, options: Options): string {
  try {
    return transform(text, options).code;
  } catch (error) {
    throw text[(error as { pos: number }).pos] === "@" ? needsBuild(file, "a decorator") : error;
  }
}

function toCommonJs(file: string, source: string, config: CompilerOptions): string {
  const program = parseOutput(file, source);
  // Sucrase loses the second name of `export const a = 1, b = 2`, so each gets a statement of its own.
  const splits = program.body.flatMap((node) => {
    if (node.type !== "ExportNamedDeclaration" || node.declaration?.type !== "VariableDeclaration") return [];
    const { kind, declarations } = node.declaration;
    return declarations.flatMap(({ end }, index) => {
      const next = declarations[index + 1];
      return next === undefined ? [] : [{ start: end, end: next.start, text: `;export ${kind} ` }];
    });
  });
  const { code } = transform(applied(source, splits), {
    transforms: ["imports"],
    disableESTransforms: true,
    preserveDynamicImport: config.module?.toLowerCase() !== "commonjs",
    enableLegacyTypeScriptModuleInterop: config.esModuleInterop === false,
  });
  return hoistedExports(source, program) + code;
}

function parseOutput(file: string, code: string): Program {
  try {
    return parse(code, { ecmaVersion: "latest", sourceType: "module" });
  } catch (error) {
    try {
      return parse(code, { ecmaVersion: "latest", sourceType: "commonjs" });
    } catch {
      const { pos, message } = error as SyntaxError & { pos: number };
      throw needsBuild(file, code[pos] === "@" ? "a decorator" : `syntax that Node lacks (${message})`);
    }
  }
}

/** The compiler creates all exports first, so a cycle finds the functions, and `export *` takes no name of the file. */
function hoistedExports(stripped: string, program: Program): string {
  if (program.sourceType !== "module") return "";
  const functions = program.body
    .map((node) => ("declaration" in node ? node.declaration : node))
    .flatMap((node) => (node?.type === "FunctionDeclaration" ? [node.id?.name] : []));
  const assignments = [...rewriteModule(stripped).syntax.exports].map(
    ([name, local]) => `exports[${JSON.stringify(name)}] = ${functions.includes(local) ? local : "void 0"};`,
  );
  return `"use strict";${assignments.join("")}`;
}

function isPublicField(node: AnyNode): node is PropertyDefinition {
  return node.type === "PropertyDefinition" && node.key.type !== "PrivateIdentifier";
}

/**
 * Whether Sucrase should turn the initializers of public fields into assignments. It leaves private fields and static
 * blocks in place, so those would run too early to read a public field or a parameter property.
 */
function movesInitializers(file: string, text: string, nodes: readonly AnyNode[]): boolean {
  const members = nodes.filter(({ type }) => type === "PropertyDefinition" || type === "StaticBlock");
  const moved = members.filter(isPublicField).filter(({ value }) => value);
  const unmoved = members.filter((member) => !isPublicField(member));
  const parameters = [...text.matchAll(PARAMETER_PROPERTY)].map(([, name]) => name);
  const fields = moved.flatMap(({ key }) => (key.type === "Identifier" ? [key.name] : []));
  if (!readsAny(unmoved, [...fields, ...parameters])) return moved.length > 0;
  if (!nodes.some((node) => node.type === "ClassBody" && readsOwnParameter(node.body, parameters))) return false;
  throw needsBuild(file, "an initializer that reads a parameter property, beside private fields or static blocks");
}

/** Whether a class's initializers read a parameter property of that class. `names` are those of the whole file. */
function readsOwnParameter(members: readonly AnyNode[], names: readonly unknown[]): boolean {
  const own = members
    .flatMap((node) => (node.type === "MethodDefinition" && node.kind === "constructor" ? node.value.params : []))
    .flatMap(declaredBy)
    .filter((name) => names.includes(name));
  return readsAny(members, own, "ThisExpression");
}

/** Whether initializers read one of these properties at once. `holder` limits the kind of object that has it. */
function readsAny(members: readonly AnyNode[], names: readonly unknown[], holder?: AnyNode["type"]): boolean {
  return members
    .flatMap((member) => nodesOf(member, ({ type }) => !type.includes("Function")))
    .filter((node) => node.type === "MemberExpression")
    .filter(({ object }) => holder === undefined || object.type === holder)
    .some(({ property }) => property.type === "Identifier" && names.includes(property.name));
}

/** Without `useDefineForClassFields`, a field that has no initializer only declares a type. */
function withoutBareFields(file: string, code: string): string {
  const fields = nodesOf(parseOutput(file, code)).filter(isPublicField);
  const edits = fields.filter(({ value }) => !value).map(({ start, end }) => ({ start, end, text: ";" }));
  return applied(code, edits);
}
