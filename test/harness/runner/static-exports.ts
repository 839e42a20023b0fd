import type { Plugin } from "vitest/config";

/**
 * Runs at the end of a module. V8 optimizes lookups on an object that serves as a prototype, so the loop makes the
 * exports object one. An export that is still undefined keeps its getter.
 */
const FOOTER = `
;{
  const exported = __vite_ssr_exports__;
  for (const [name, value] of Object.entries(exported)) {
    if (value !== undefined) Object.defineProperty(exported, name, { value, writable: true });
  }
  function Child() {}
  Child.prototype = exported;
  const child = new Child();
  for (let i = 0; i < 20; i++) child.missing;
}`;

/**
 * Turns each module's exports into plain properties once it has run. Otherwise vitest calls a getter at every use of an
 * imported name, and another one for each index file in between. This saves a quarter of the CPU time of lab 3A, and
 * without the loop above it would save a sixth.
 */
export function staticExports(): Plugin {
  return {
    name: "static-exports",
    enforce: "post",
    transform(code, id) {
      if (!id.endsWith(".ts") || id.includes("/node_modules/")) return null;
      if (/^export (?:let|var) /m.test(code)) {
        throw new Error(
          `${id} exports a variable, whose changes its importers would not see; export a function instead`,
        );
      }
      return { code: code + FOOTER, map: null };
    },
  };
}
