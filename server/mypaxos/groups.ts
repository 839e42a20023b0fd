import { InvalidArgumentError, isCount } from "../../runtime/index.js";

/** Returns the name of a numbered group, for directories, RPC routes and metric labels. */
export function groupName(id: number): string {
  return `group-${id}`;
}

/** The inverse of `groupName`. */
export function groupIdOf(name: string): number {
  return Number(name.slice(name.indexOf("-") + 1));
}

export function checkGroupId(id: unknown): void {
  if (isCount(id)) return;
  throw new InvalidArgumentError(`a group id must be a non-negative integer, not ${String(id)}`);
}
