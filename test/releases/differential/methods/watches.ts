// The Clerk's loops over changes. Each makes a write only after it has received the previous one.

import type { Clerk } from "../../../../kvraft/index.js";
import { bytesOf, solo, type Arguments, type Methods } from "./method.js";

/**
 * Takes an item, then another after each of the `steps`, and leaves the loop. Each step follows a `pause`, during which
 * the loop waits for its item.
 */
export function itemsAround<T>(
  items: AsyncIterable<T>,
  steps: (() => Promise<unknown>)[],
  pause: () => Promise<void>,
): Promise<T[]> {
  async function takeItems(onFailedStep: (error: unknown) => void): Promise<T[]> {
    const seen: T[] = [];
    let step: Promise<unknown> | undefined;
    for await (const item of items) {
      // `follow` changes its map in place.
      seen.push(structuredClone(item));
      await step;
      if (seen.length > steps.length) break;
      step = pause().then(steps[seen.length - 1]);
      step.catch(onFailedStep);
    }
    return seen;
  }
  // A failed step rejects the promise, because `takeItems` would otherwise wait forever.
  return new Promise((resolve, reject) => takeItems(reject).then(resolve, reject));
}

const changesOf = (clerk: Clerk, { key, value }: Arguments): (() => Promise<unknown>)[] => [
  () => clerk.put(key, bytesOf(value)),
  () => clerk.delete(key),
];

export const WATCH_METHODS: Methods = {
  "clerk.watch": solo(async ({ clerk, linger }, args) => {
    let from = 0;
    await clerk.put(args.key, args.value, { onRevision: (revision) => (from = revision) });
    return await itemsAround(clerk.watch(args.key, { from }), changesOf(clerk, args), linger);
  }),
  "clerk.watch one key": solo(async ({ clerk, linger }, args) => {
    const from = (await clerk.list(args.key)).revision + 1;
    await clerk.put(`${args.key}/below`, args.value);
    await clerk.put(args.key, args.value);
    return await itemsAround(clerk.watch(args.key, { from, exact: true }), changesOf(clerk, args), linger);
  }),
  "clerk.watch until an abort": solo(async ({ clerk, linger }, { key, value }) => {
    const controller = new AbortController();
    const { revision } = await clerk.compare([], [["put", key, value]]);
    const changes = clerk.watch(key, { from: revision, signal: controller.signal });
    return await itemsAround(changes, [async () => controller.abort()], linger);
  }),
  "clerk.follow": solo(({ clerk, linger }, args) =>
    itemsAround(clerk.follow(args.key), changesOf(clerk, args), linger),
  ),
  "clerk.follow one key": solo(({ clerk, linger }, args) =>
    itemsAround(clerk.follow(args.key, { exact: true }), changesOf(clerk, args), linger),
  ),
};
