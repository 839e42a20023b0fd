import { byId } from "./dom.js";

/** A few words that go away by themselves. */
export function say(text: string): void {
  const toast = byId("toast");
  toast.textContent = text;
  toast.classList.remove("shown");
  // Read, so that the animation begins anew.
  void toast.offsetWidth;
  toast.classList.add("shown");
}
