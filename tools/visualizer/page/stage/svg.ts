// SVG helpers for the visualizer's animated view.

import { byId } from "../dom.js";

/** Returns the SVG namespace. It is read from an element, so that the page contains no URL at all. */
const namespace = (): string => byId("picture").namespaceURI as string;

type Attributes = Readonly<Record<string, string | number>>;

/** Creates an SVG element. */
export function svg<K extends keyof SVGElementTagNameMap>(
  tag: K,
  attributes: Attributes = {},
  ...children: readonly (SVGElement | string)[]
): SVGElementTagNameMap[K] {
  const element = document.createElementNS(namespace(), tag) as SVGElementTagNameMap[K];
  set(element, attributes);
  element.append(...children);
  return element;
}

/** Sets attributes. It skips unchanged ones, because setting them would still cause a new layout. */
export function set(element: Element, attributes: Attributes): void {
  for (const [name, value] of Object.entries(attributes)) {
    const text = String(value);
    if (element.getAttribute(name) !== text) element.setAttribute(name, text);
  }
}

export function write(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Makes an SVG element act as a button for clicks and Enter. The space bar is not handled, because it always controls
 * playback.
 */
export function pressable(element: SVGElement, press: () => void): void {
  set(element, { tabindex: 0, role: "button" });
  element.addEventListener("click", press);
  // A mouse click must not move the focus, which is only for keyboard users.
  element.addEventListener("mousedown", (event) => event.preventDefault());
  element.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    event.stopPropagation();
    press();
  });
}
