// Generates TypeScript that logs what it evaluates, and in which order.
import * as fc from "fast-check";

type Text = fc.Arbitrary<string>;

const oneOf = (...texts: string[]): Text => fc.constantFrom(...texts);
const someOf = (...texts: string[]): Text => fc.shuffledSubarray(texts).map((chosen) => chosen.join("\n"));

function code(strings: TemplateStringsArray, ...parts: Text[]): Text {
  return fc.tuple(...parts).map((texts) => String.raw(strings, ...texts));
}

export const LIBRARY = {
  "log.ts": `export function log(value?: any): any { console.log(JSON.stringify(value)); return value }
    export class Base { set a(value: unknown) { log(["setter", value]) } static set s(value: unknown) { log("static setter") } inherited() { return 7 } }
    export class Singleton { static one: any; constructor() { return (Singleton.one ??= this) } }`,
  "types.ts": `console.log("types are loaded"); export interface Order {} export namespace Deep { export type Id = 1 }`,
  "ambient.d.ts": `export interface Row {}`,
  "barrel.ts": `export * from "./types.js"; export * from "./barrel.js";`,
  "node_modules/sdk/package.json": `{ "main": "index.js" }`,
  "node_modules/sdk/index.js": `console.log("the package is loaded"); module.exports = require("./lib");`,
  "node_modules/sdk/lib.js": `require("node:path"); exports.version = 4; // A Reply is only a type.`,
  "node_modules/sdk/index.d.ts": `export const version: 4; export interface Reply {} export namespace Wire { type Frame = 1 }`,
  "values.ts": `export const limit = 9; export interface Shape {}`,
};

const constructor = (call: string): Text =>
  oneOf(
    "",
    `constructor(p: number) {${call};this.p = p; log(this) }`,
    `constructor(private p: number, readonly q = 2) { ${call}\n log(this) }`,
    `constructor(p: number); constructor(public p: any, C = 0) { log("first"); ${call}}`,
  );

const members = someOf(
  "a = log(1);",
  "bare?: number;",
  "declare declared: number;",
  "private readonly b: unknown = (log(this.p));",
  "c = log(outer) // A comment.\n;",
  `"d e" = log(";this.p = p;");5 = log(this.keys());`,
  "[key] = log(3);",
  "#x = log([this.keys(), this.p]); get x() { return this.#x }",
  "#bare?: number;",
  "arrow = () => this.c;",
  "inner = new (class { n = log(4) })();",
  "static s = log(5);",
  "static absent?: number;",
  "static [key] = log(this.s);",
  "static #y = log(Object.keys(this));",
  "static { log(Object.keys(this)) }",
);

const classBody = fc.oneof(
  code`{${members} ${constructor("")}`,
  code`extends Base {${constructor("super()")} ${members} ${oneOf("", "up = super.inherited();")}`,
);

export const classes = code`const outer = "outer", key = "computed";
  ${oneOf("class C", "export class C", "export default class C", "const C = class", "const C = class Named")} ${classBody}
    keys() { return Object.keys(this) }
  }
  for (const c of [new C(1), new (class extends C { last = 6 })(2)]) log([c, c.keys(), c.x, c.arrow?.()]);
  log([C.length, Object.keys(C), Reflect.ownKeys(C.prototype)]);
  ${someOf(
    "class Shared extends Singleton { n = 1 } log([new Shared(), new Shared()]);",
    "const Nameless = class extends Singleton { n = 2 }; log([new Nameless(), new Nameless(), Nameless.name]);",
    "class Hides extends Singleton { n = super.toString(); constructor(Hides = 0) { super() } } log([new Hides(), new Hides()]);",
    `let id = "early"; const ById = class { [id] = 1 }; id = "late"; log(Reflect.construct(ById, [], Object));`,
    "const mix = (B: any, n: number) => class extends B { n = log(n) }; new (mix(mix(Base, 1), 2))();",
    `let name = "early"; export class Keyed { static one = new Keyed(); [name] = 1 } name = "late"; log([Keyed.one, new Keyed()]);`,
    "class Pool { #free = this.size; constructor(private size: number) { log(this.#free) } } new Pool(2);",
    "class Bare { id?: number; #free = this.size; constructor(private size: number) { log(this.#free) } } new Bare(2);",
    "class Alike { #log = log; Base = 1; static log = 2; constructor(public Singleton = 3) { this.#log([this, #log in this]) } } new Alike();",
    "class Terse { #a\n b = 1\n static c = 2\n d\n e = () => {}\n f() {} } log(new Terse());",
  )}`;

export const namespaces = code`import * as Types from "./types.js"; import { Deep } from "./types.js";
  import * as Ambient from "./ambient.js"; import * as Values from "./values.js";
  import * as Sdk from "sdk"; import { Wire } from "sdk"; import * as Barrel from "./barrel.js";
  namespace Local { export const one = 1; export type Two = 2; export enum Size { Small = 3 } }
  namespace OnlyTypes { export type Three = 3 }
  ${oneOf("export class N { static id = 1 }", "export function N() {}", "export enum N { A }", "export namespace N { export const id = 2 }")}
  export namespace N { ${someOf(
    "export import Order = Types.Order;",
    "export import Id = Deep.Id",
    "export import Reply = Sdk.Reply; export import Frame = Wire.Frame;",
    "export import version = Sdk.version;",
    "export import Passed = Barrel.Order;",
    "export import Row = Ambient.Row;",
    "export import Shape = Values.Shape;",
    "export import max = Values.limit;",
    "export import first = Local.one; export import again = first; log(again);",
    "export import Two = Local.Two;",
    "export import Least = Local.Size.Small;",
    "export import Three = OnlyTypes.Three;",
    "import Hidden = OnlyTypes.Three;",
    "import Unused = Ambient.Row;",
    "import size = Local.Size; log(size.Small);",
    `log("export import A = B.C");`,
    "export let count = 0; count++;",
    "export namespace Inner.Most { export class K { k = log(1) } new K() }",
  )} }
  ${someOf("export import top = Local.one; log(top);", "export import Top = Types.Order;")}
  log(Object.entries(N));`;

function expression(depth: number): Text {
  const leaf = oneOf("log(0)", "log(null)", "1_000", "some.n++", "none?.n!", "some?.save(await 1)", "delete none?.n");
  if (depth === 0) return leaf;
  const inner = expression(depth - 1);
  return fc.oneof(
    code`(${inner} ${oneOf("??", "||", "&&", ",", "===")} ${inner})`,
    code`${oneOf("some?.save", "none?.save", "some.save?.", "some?.['save']", "log<any>")}(${inner})`,
    code`(some.last ${oneOf("??=", "||=", "&&=")} ${inner})`,
    code`(await ${inner})`,
    code`((${inner}) as any)`,
  );
}

export const expressions = code`class Orders { n = 0; async save(value: unknown) { await 0; await 0; return log([this.n++, value]) } }
  async function run(some: any, none?: any) { log(${expression(3)}); log(${expression(1)}); log("replied") }
  run(new Orders());`;
