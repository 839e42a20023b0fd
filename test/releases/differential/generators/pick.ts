import type { Random } from "../../../../runtime/index.js";

export const pick = <T>(random: Random, choices: readonly T[]): T => choices[random.int(0, choices.length - 1)];

export function shuffled<T>(random: Random, items: readonly T[]): T[] {
  const left = [...items];
  return items.map(() => left.splice(random.int(0, left.length - 1), 1)[0]);
}
