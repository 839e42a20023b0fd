import { InvalidArgumentError } from "../../../runtime/index.js";

/** Parses the value of the environment variable `name`. */
export function wholeNumber(name: string, text: string, least: number): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(value) || value < least) {
    throw new InvalidArgumentError(`${name} must be a whole number of at least ${least}, not "${text}"`);
  }
  return value;
}
