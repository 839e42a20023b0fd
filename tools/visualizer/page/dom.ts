// DOM helpers for the visualizer's page.

type Child = Node | string | null;

/** Creates an element. String children become text nodes, never markup, so a record cannot inject HTML or scripts. */
export function el(
  tag: string,
  attributes: Readonly<Record<string, string | (() => void)>> = {},
  ...children: readonly Child[]
): HTMLElement {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "string") {
      element.setAttribute(name, value);
    } else {
      element.addEventListener(name, value);
    }
  }
  fill(element, ...children);
  return element;
}

export function button(text: string, click: () => void): HTMLElement {
  return el("button", { click }, text);
}

export function paragraph(kind: string, ...children: readonly Child[]): HTMLElement {
  return el("p", { class: kind }, ...children);
}

/** Creates a heading with a button that closes its panel. */
export function heading(text: string, closeText: string, close: () => void): HTMLElement {
  const label = { title: closeText, "aria-label": closeText };
  return el("h3", {}, text, el("button", { class: "close", ...label, click: close }, "×"));
}

/** Returns the element with this id, and throws if the page has none. */
export function byId(id: string): HTMLElement {
  const element = document.getElementById(id);
  if (element === null) throw new Error(`the page has no element "${id}"`);
  return element;
}

/** Copies a text to the clipboard. Returns false if the browser refuses, as it does for a remote page without TLS. */
export async function copyText(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    return false;
  }
}

/** Replaces the children of `parent`, skipping nulls. */
export function fill(parent: HTMLElement, ...children: readonly Child[]): void {
  parent.replaceChildren(...children.filter((child) => child !== null));
}
