// The visualizer's toast notifications.

import { byId } from "./dom.js";

/** Shows a short message that disappears automatically. */
export function say(text: string): void {
  const toast = byId("toast");
  toast.textContent = text;
  toast.classList.remove("shown");
  // Reading the width forces a layout, which restarts the animation.
  void toast.offsetWidth;
  toast.classList.add("shown");
}
