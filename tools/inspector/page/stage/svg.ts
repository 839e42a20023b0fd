import { byId } from "../dom.js";

/** The page holds no address of anything, not even that of a namespace. */
const namespace = (): string => byId("picture").namespaceURI as string;

type Attributes = Readonly<Record<string, string | number>>;

/** A new element of a picture. */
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

/** Changes attributes, and leaves those alone that stay as they are: the browser would lay them out again. */
export function set(element: Element, attributes: Attributes): void {
  for (const [name, value] of Object.entries(attributes)) {
    const text = String(value);
    if (element.getAttribute(name) !== text) element.setAttribute(name, text);
  }
}

export function write(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** Makes an element of a picture something that can be pressed: by a click or Enter. The space bar plays, wherever one is. */
export function pressable(element: SVGElement, press: () => void): void {
  set(element, { tabindex: 0, role: "button" });
  element.addEventListener("click", press);
  // The focus is for those who came with the keyboard.
  element.addEventListener("mousedown", (event) => event.preventDefault());
  element.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    event.stopPropagation();
    press();
  });
}
