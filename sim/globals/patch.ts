import { protectFromJest } from "../../runtime/index.js";

/** Replaces one property of an object, and restores it exactly. */
export class Patch {
  readonly #holder: object;
  readonly #key: string;
  readonly #replacement: unknown;
  readonly #kind: "value" | "getter";
  #descriptor: PropertyDescriptor | undefined;
  /** The value that the last `install` has replaced. */
  original: unknown;

  constructor(holder: object, key: string, replacement: unknown, kind: "value" | "getter" = "value") {
    this.#holder = holder;
    this.#key = key;
    this.#replacement = replacement;
    this.#kind = kind;
    if (holder === globalThis && typeof replacement === "function") protectFromJest(replacement);
  }

  install(): void {
    this.#descriptor = Reflect.getOwnPropertyDescriptor(this.#holder, this.#key);
    if (this.#kind === "getter") {
      Reflect.defineProperty(this.#holder, this.#key, { get: this.#replacement as () => unknown, configurable: true });
      return;
    }
    const present: unknown = Reflect.get(this.#holder, this.#key);
    // A spy that was set up inside a simulation and restored outside has put the replacement back.
    if (present !== this.#replacement) this.original = present;
    Reflect.defineProperty(this.#holder, this.#key, {
      value: this.#replacement,
      configurable: true,
      writable: true,
      enumerable: this.#descriptor?.enumerable ?? false,
    });
  }

  uninstall(): void {
    if (this.#descriptor) {
      Reflect.defineProperty(this.#holder, this.#key, this.#descriptor);
    } else {
      Reflect.deleteProperty(this.#holder, this.#key);
    }
  }
}
