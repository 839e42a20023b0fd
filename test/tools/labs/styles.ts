// Statements that an honest solution may contain. Each must work in an ordinary run and in grading alike.

export const STYLE_IMPORTS = `
  import assert from "assert";
  import EventEmitter, { once } from "node:events";
  import * as util from "node:util";
  import { Channel } from "kvraft/labs";
  import { half } from "./lib/half.mjs";
  import settings from "./lib/settings.json" with { type: "json" };
  const loadedAt = performance.now() + Number(process.hrtime.bigint());
  globalThis.loads = (globalThis.loads ?? 0) + 1;`;

export const STYLE_FILES = {
  "lib/half.mjs": "export const half = (n) => n / 2;",
  "lib/settings.json": '\ufeff{ "timeout": 300 }\r\n',
};

export const STYLES = [
  "assert.equal(half(settings.timeout), 150)",
  "assert.equal(loads + global.loads, 2)",
  'class Mine extends Error { constructor() { super(); this.name = "Mine"; this.toString = () => "" } }; new Mine()',
  "function Old() {}; Old.prototype = Object.create(Error.prototype); Old.prototype.constructor = Old",
  'for (const each of [{}, [], new Map(), class {}]) each.toString = () => "mine"',
  'const table = {}; table["constructor"] = 1',
  "const channel = new Channel(); channel.send = channel.send.bind(channel)",
  'const emitter = new (class extends EventEmitter {})(); void once(emitter, "a"); assert(emitter.emit("a"))',
  'assert.equal(util.format("%d", 1) + util.inspect({ a: [1] }), "1{ a: [ 1 ] }"); assert(util.isDeepStrictEqual([], []))',
  'process.env.QUIET ??= "1"; console.debug = () => {}; console.log(process.env.DEBUG)',
  'process.nextTick(() => {}); clearTimeout(undefined); new CustomEvent("a")',
  "for (const call of [() => setTimeout(() => {}), () => performance.now(), () => crypto.randomUUID()]) assert.throws(call, /use runtime/)",
  "enum Role { A }; outer: for (const role of (function* (first = () => Role.A) { yield first() })()) for (;;) continue outer",
]
  .map((style) => `{ ${style} }`)
  .join("\r\n");
