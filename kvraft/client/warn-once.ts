import type { Runtime } from "../../runtime/index.js";

/** The topics of the warnings that each Clerk has given. Every Clerk has a runtime object of its own. */
const warned = new WeakMap<object, Set<string>>();

/** Gives a Clerk's first warning on a topic, so that a busy program does not fill its log. */
export function warnOnce(runtime: Pick<Runtime, "warn">, topic: string, message: string): void {
  const topics = warned.get(runtime) ?? new Set<string>();
  if (topics.has(topic)) return;

  topics.add(topic);
  warned.set(runtime, topics);
  runtime.warn?.(message);
}
