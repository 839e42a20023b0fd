// The dashboard's list of findings: what is wrong with the cluster, and what to do about it.

import type { Finding } from "../../server/health/findings.js";
import { byId, el, fill } from "../visualizer/page/dom.js";

let shown = "";

/**
 * Updates the list only if it has changed, because an update clears the user's text selection, and screen readers
 * announce it.
 */
export function showFindings(findings: readonly Finding[]): void {
  if (shown === JSON.stringify(findings)) return;
  shown = JSON.stringify(findings);
  const items = findings.map(({ severity, text, advice }) => {
    const remedy = advice === undefined ? [] : [el("p", {}, `What to do: ${advice}`)];
    return el("li", { class: severity }, el("b", {}, `${severity}: `), text, ...remedy);
  });
  fill(byId("findings"), ...items);
  byId("alarm").hidden = findings.every(({ severity }) => severity !== "error");
  byId("findings").hidden = items.length === 0;
}
