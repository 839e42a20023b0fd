// Recognizes plain objects and arrays of any realm. Each realm has prototypes of its own, so a comparison with
// `Object.prototype` is not enough. Under Jest, for example, `structuredClone` returns objects of another realm.

/** Whether a value is an array, and no instance of a subclass. */
export function isPlainArray(value: unknown): value is unknown[] {
  // In every realm, `Array.prototype` is itself an array, and the prototype of a subclass is not.
  return Array.isArray(value) && Array.isArray(Object.getPrototypeOf(value));
}

/** Whether a value is an object like `{}`, or one without a prototype. An instance of a class is neither. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null) return true;
  const { constructor } = prototype as { constructor?: { name: unknown; prototype: unknown } };
  return (
    Object.getPrototypeOf(prototype) === null && constructor?.name === "Object" && constructor.prototype === prototype
  );
}
