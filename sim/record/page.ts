// Embeds a recorded run in the visualizer: a self-contained HTML page (tools/visualizer) that shows the run in a
// browser.

import { readFileSync } from "node:fs";

import { errorWithCode } from "../../runtime/index.js";
import type { RunRecord } from "./format.js";

/** Thrown if the visualizer page has not been built. Code `NO_INSPECTOR`. */
export class InspectorMissingError extends errorWithCode("NO_INSPECTOR") {
  static kvraftName = "InspectorMissingError";
}

const PLACE = '<script type="application/json" id="record">';

/**
 * Returns a self-contained HTML page that shows the run. `template` is the page without a record, by default the
 * package's own.
 *
 * @throws InspectorMissingError if the default template has not been built.
 */
export function inspectorHtml(record: RunRecord, template?: string): string {
  return pageWith(record, template);
}

/**
 * Returns the visualizer page with `content` embedded.
 *
 * @throws InspectorMissingError if the default template has not been built.
 */
export function pageWith(content: object, template: string = builtTemplate()): string {
  const place = template.indexOf(PLACE);
  if (place < 0) throw missing(new Error(`the template has no ${PLACE}`));
  const at = place + PLACE.length;
  // Escape "<" so that no string in the content can close the enclosing element.
  const json = JSON.stringify(content).replaceAll("<", "\\u003c");
  return template.slice(0, at) + json + template.slice(at);
}

/** In a built package the page lies beside `sim/`; the sources find it where the build puts it. */
function builtTemplate(): string {
  try {
    return readFileSync(new URL("../../tools/visualizer/page.html", import.meta.url), "utf8");
  } catch {
    try {
      return readFileSync(new URL("../../dist/tools/visualizer/page.html", import.meta.url), "utf8");
    } catch (error) {
      throw missing(error);
    }
  }
}

function missing(cause: unknown): InspectorMissingError {
  const remedy = "in a clone, run `node scripts/build.mjs` first; if you bundle your tests, mark kvraft as external";
  return new InspectorMissingError(`the visualizer's page is not built, or was left out; ${remedy}`, { cause });
}
