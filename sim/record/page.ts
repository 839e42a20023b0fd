import { readFileSync } from "node:fs";

import { errorOf } from "../../runtime/index.js";
import type { RunRecord } from "./format.js";

/** The page of the inspector was not built. Code `NO_INSPECTOR`. */
export class InspectorMissingError extends errorOf("NO_INSPECTOR") {}

const PLACE = '<script type="application/json" id="record">';

/**
 * One self-contained HTML page that shows the run: it loads nothing from anywhere. `template` is the page without a
 * record, by default the one that comes with the package.
 * @throws InspectorMissingError where that was not built
 */
export function inspectorHtml(record: RunRecord, template?: string): string {
  return pageWith(record, template);
}

/**
 * The page with any content that it knows how to show.
 * @throws InspectorMissingError where it was not built
 */
export function pageWith(content: object, template: string = builtTemplate()): string {
  const place = template.indexOf(PLACE);
  if (place < 0) throw missing(new Error(`the template has no ${PLACE}`));
  const at = place + PLACE.length;
  // No text of the content can end the element that holds it.
  const json = JSON.stringify(content).replaceAll("<", "\\u003c");
  return template.slice(0, at) + json + template.slice(at);
}

/** In a built package the page lies beside `sim/`; the sources find it where the build puts it. */
function builtTemplate(): string {
  try {
    return readFileSync(new URL("../../tools/inspector/page.html", import.meta.url), "utf8");
  } catch {
    try {
      return readFileSync(new URL("../../dist/tools/inspector/page.html", import.meta.url), "utf8");
    } catch (error) {
      throw missing(error);
    }
  }
}

function missing(cause: unknown): InspectorMissingError {
  return new InspectorMissingError("the inspector's page is not built; run `node scripts/build.mjs` first", { cause });
}
