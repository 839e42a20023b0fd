// Rewrites the class fields in a simulated service's TypeScript, so that they are initialized when and how the output
// of tsc would do it. typescript.ts calls this, because Sucrase, which strips the types, leaves fields as they are.
// Each initializer keeps its text, its line and its scope: it becomes a static block, or the body of a hidden method
// that the constructor calls.

import type { AnyNode, Class, FunctionExpression, Program, PropertyDefinition } from "acorn";

import { applied, nodesOf, type Edit } from "./module-syntax.js";
import type { CompilerOptions } from "./tsconfig.js";

const TARGET_WITHOUT_FIELDS = /^es([356]|201\d|202[01])$/i;
/** Sucrase writes this for parameter properties, at the start of a constructor or after its call of `super`. */
const PARAMETER_ASSIGNMENTS = /^(?:;this\.([^\s;]+) = \1(?=;))*/;
/** This whitespace tells the program's own assignments from Sucrase's. */
const MARKED = ";\v\f\vthis.";
/** An assignment to this object defines a property of `this`, and calls no setter. */
const DEFINER =
  "new globalThis.Proxy({}, { set: (_, key, value) => globalThis.Reflect.defineProperty(this, key, " +
  "{ value, writable: true, enumerable: true, configurable: true }) })";
/** This variable lists the classes that each class of the source has evaluated to. A mixin makes several. */
const CLASSES = "$kvraftClasses";

/** Returns the code of `strip(text)`, with its fields as the options demand. */
export function withFields(
  text: string,
  config: CompilerOptions,
  strip: (text: string) => { code: string; program: Program },
): string {
  const { code, program } = strip(text.replaceAll(";this.", MARKED));
  const classes = nodesOf(program).filter(
    (node) => node.type === "ClassDeclaration" || node.type === "ClassExpression",
  );
  const edits = classes.flatMap((node) => classEdits(code, node, config));
  if (edits.length > 0) edits.push(insert(code.length, `\nvar ${CLASSES};`));
  return applied(code, edits).replaceAll(MARKED, ";this.");
}

function classEdits(code: string, node: Class, config: CompilerOptions): Edit[] {
  // The default target depends on the version of the compiler, so the class stays as it is written.
  if (config.target === undefined && config.useDefineForClassFields === undefined) return [];
  const isOldTarget = TARGET_WITHOUT_FIELDS.test(config.target ?? "");
  const fields = node.body.body.filter((member) => member.type === "PropertyDefinition");
  const ofInstance = fields.filter((field) => !field.static && (field.value || isPublic(field)));
  if (config.useDefineForClassFields ?? !isOldTarget) {
    const parameters = startsOf(code, node).flatMap((start) => start.parameters);
    const declarations = parameters.map((name) => insert(node.body.start + 1, `${name};`));
    const moved = isOldTarget && parameters.length > 0 ? ofInstance : [];
    const dropped = isOldTarget ? fields.filter((field) => field.static && isPublic(field) && !field.value) : [];
    return [...declarations, ...intoConstructor(code, node, moved, DEFINER), ...dropped.map(remove)];
  }
  const initialized = ofInstance.filter(({ value }) => value);
  const moved = isOldTarget || initialized.some(isPublic) ? initialized : [];
  const others = fields.filter(isPublic).flatMap((field) => {
    // A field that has no initializer only declares a type.
    if (!field.value) return [remove(field)];
    return field.static ? asAssignment(code, field, "{this") : [];
  });
  return [...intoConstructor(code, node, moved, "this"), ...others];
}

/** Makes the constructor initialize these fields. It assigns the public ones to `target`. */
function intoConstructor(code: string, node: Class, fields: readonly PropertyDefinition[], target: string): Edit[] {
  if (fields.length === 0) return [];
  const top = node.body.start + 1;
  // The class may have no name in scope, and a base class may return one object twice, which takes a private name only
  // once. So the constructor finds its class by a static private name.
  const self = `${CLASSES}[${top}].findLast((each) => #$fields in each)`;
  const calls = `${self}.#$fields.forEach((method) => method.call(this))`;
  // The methods start on the prototype, so that `super` means what it does in a field.
  const names = fields.map(({ start }) => `this.prototype.$field${start}`);
  const deletions = names.map((name) => `delete ${name};`).join("");
  const setup = `static #$fields = [${names.join()}];static {${deletions}((${CLASSES} ??= {})[${top}] ??= []).push(this)}`;
  const callers = constructorOf(node)
    ? startsOf(code, node).map(({ at }) => insert(at, code[at - 1] === ")" ? `,${calls}` : `;${calls};`))
    : [insert(top, `constructor() {${node.superClass ? "super(...arguments);" : ""}${calls}}`)];
  const keys: Edit[] = [];
  const methods = fields.flatMap((field) => {
    const { start, end } = field.key;
    const key = code.slice(start, end);
    // A computed key is evaluated once, with the class.
    if (field.computed && !key.includes("\n")) {
      keys.push(insert(top, `static #$key${start} = (${key});`), { start, end, text: `${self}.#$key${start}` });
    }
    const method = `;$field${field.start}() {`;
    return asAssignment(code, field, isPublic(field) ? method + target : `${key}${method}this`);
  });
  return [insert(top, setup), ...callers, ...keys, ...methods];
}

/** Turns a field into a block that assigns it. `head` opens the block, and ends with the object. */
function asAssignment(code: string, field: PropertyDefinition, head: string): Edit[] {
  const { key, computed } = field;
  const start = field.start + (field.static ? "static".length : 0);
  const end = field.end - (code[field.end - 1] === ";" ? 1 : 0);
  const access = key.type === "Literal" ? [insert(key.start, "["), insert(key.end, "]")] : [insert(key.start, ".")];
  return [insert(start, head), ...(computed ? [] : access), insert(end, field.value ? "}" : "= void 0}")];
}

/** Returns the positions in a constructor where `this` has just got its parameter properties, and their names. */
function startsOf(code: string, node: Class): { at: number; parameters: string[] }[] {
  const body = constructorOf(node)?.body;
  if (body === undefined) return [];
  const superCalls = nodesOf(body, ({ type }) => type !== "ClassBody").filter(isSuperCall);
  const positions = node.superClass ? superCalls.map(({ end }) => end) : [body.start + 1];
  return positions.map((position) => {
    const [assignments = ""] = PARAMETER_ASSIGNMENTS.exec(code.slice(position, body.end)) ?? [];
    return { at: position + assignments.length, parameters: assignments.match(/(?<== )[^;]+/g) ?? [] };
  });
}

function constructorOf({ body }: Class): FunctionExpression | undefined {
  return body.body.filter((node) => node.type === "MethodDefinition").find(({ kind }) => kind === "constructor")?.value;
}

const isSuperCall = (node: AnyNode): boolean => node.type === "CallExpression" && node.callee.type === "Super";
const isPublic = ({ key }: PropertyDefinition): boolean => key.type !== "PrivateIdentifier";
const remove = ({ start, end }: AnyNode): Edit => ({ start, end, text: ";" });
const insert = (at: number, text: string): Edit => ({ start: at, end: at, text });
