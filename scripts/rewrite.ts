// A helper for the Rolldown plugins in rolldown.config.ts, which patch modules while the package is bundled.

import type { Plugin } from "rolldown";

/**
 * Returns a plugin that rewrites the text of modules. `edit` gets each module's path with forward slashes. The build
 * fails if no module changes, because an update of a library could otherwise turn a rewrite off unnoticed.
 */
export function rewrite(name: string, edit: (code: string, path: string) => string): Plugin {
  let hasMatched = false;
  return {
    name,
    buildStart() {
      hasMatched = false;
    },
    transform(code, id) {
      const edited = edit(code, id.replaceAll("\\", "/"));
      if (edited === code) return null;
      hasMatched = true;
      return edited;
    },
    renderStart() {
      if (!hasMatched) throw new Error(`the rewrite "${name}" matched nothing; adapt it in scripts/rolldown.config.ts`);
    },
  };
}
