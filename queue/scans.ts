// Scans of a queue's keys, which workers change meanwhile.

import { codeOf, resumingScan, type Entry, type ListOptions } from "../kvraft/internal.js";
import type { CallOptions } from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import { isTask, stateOf, type TaskKey } from "./layout.js";

/** Yields the tasks or dead letters below `prefix`. */
export async function* scanTasks({ kv }: QueueContext, prefix: string, options: ListOptions): AsyncGenerator<Entry> {
  for await (const entry of resumingScan(kv, prefix, options)) if (isTask(prefix, entry.key)) yield entry;
}

/**
 * Returns the first task or dead letter whose key passes `matches`. It looks at all of them at one revision, because a
 * task that moves could evade a scan of each prefix in turn.
 */
export async function findTask(
  context: QueueContext,
  prefixes: readonly string[],
  matches: (key: string) => boolean,
  call: CallOptions,
): Promise<TaskKey | undefined> {
  const { kv, keys } = context;
  for (;;) {
    try {
      const { revision: at } = await kv.list(keys.tasks, { ...call, limit: 1, keysOnly: true });
      for (const prefix of prefixes) {
        for await (const { key } of kv.scan(prefix, { ...call, at, keysOnly: true })) {
          if (matches(key) && isTask(prefix, key)) return { key, state: stateOf(prefix, key) };
        }
      }
      return undefined;
    } catch (error) {
      if (codeOf(error) !== "COMPACTED") throw error;
    }
  }
}
