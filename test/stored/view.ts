// Reads keys in every way that a release could, so that the answers of two builds can be compared.

import { isDeepStrictEqual } from "node:util";

import { expect } from "vitest";

import type { Changes, Clerk } from "../../kvraft/index.js";

/** Only a failing test waits this long. */
export const WAIT_MS = 40_000;
export const LIMIT = { timeoutMs: WAIT_MS };

/** What to read. */
export interface Scope {
  /** Every key begins with this. */
  readonly prefix: string;
  /** The keys to read by name, including deleted ones. */
  readonly keys: readonly string[];
  /** The part of the history to read. It is undefined if the release has no revisions, and thus no lists. */
  readonly revisions?: { readonly first: number; readonly last: number };
}

/** Plain data, by names that say where a difference lies. */
export type View = Record<string, unknown>;

export async function readView(clerk: Clerk, { prefix, keys, revisions }: Scope): Promise<View> {
  const read = async (key: string) => {
    if (revisions === undefined) return await clerk.read(key, LIMIT);
    const entry = await clerk.entry(key, LIMIT);
    if (entry?.remainingMs === undefined) return entry;
    // The time left differs with each reading.
    const { remainingMs, ...lasting } = entry;
    expect(remainingMs, key).toBeGreaterThan(0);
    return lasting;
  };
  const view: View = {};
  await Promise.all(keys.map(async (key) => (view[key] = await read(key))));
  if (revisions === undefined) return plain(view);

  view["list"] = byKey((await clerk.list(prefix, LIMIT)).entries);
  const earlier = await clerk.list(prefix, { ...LIMIT, at: revisions.first + 1 });
  view["list at an earlier revision"] = byKey(earlier.entries);
  // The history shows a wrong decision even if later commands have overwritten its effect.
  for (const { revision, changes } of await history(clerk, prefix, revisions.first, revisions.last)) {
    view[`revision ${revision}`] = changes;
  }
  return plain(view);
}

/** A later build may report more fields than the release did, but no different ones. */
export async function expectView(clerk: Clerk, scope: Scope, expected: View): Promise<void> {
  const view = await readView(clerk, scope);
  for (const [name, value] of Object.entries(expected)) {
    // Equal values match, and Node finds that out much faster than vitest.
    if (isDeepStrictEqual(view[name], value)) continue;
    const [now, before] = [view[name], value].map((each) => (name.startsWith("revision ") ? ordered(each) : each));
    expect({ value: now }, `${name} has changed`).toMatchObject({ value: before });
  }
  expect(Object.keys(view).toSorted()).toEqual(Object.keys(expected).toSorted());
}

/** The rise to cluster version 2 may sort a revision's changes if one of their keys has characters from U+E000 on. */
function ordered(value: unknown): unknown {
  const changes = ((value ?? []) as Changes["changes"]).map((change) => {
    return { key: change.type === "put" ? change.entry.key : change.key, change };
  });
  return changes.some(({ key }) => /[\u{e000}-\u{10ffff}]/u.test(key)) ? byKey(changes) : changes;
}

export async function history(clerk: Clerk, prefix: string, from: number, to: number): Promise<Changes[]> {
  const events: Changes[] = [];
  for await (const event of clerk.watch(prefix, { from })) {
    events.push(event);
    if (event.revision >= to) break;
  }
  return events;
}

/** Returns all keys and values. A restore changes the versions, so they are left out. */
export async function readContents(clerk: Clerk): Promise<unknown> {
  const contents = [];
  for await (const { key, value, created, modified } of clerk.scan("", LIMIT)) {
    contents.push({ key, value, created, modified });
  }
  return plain(byKey(contents));
}

/**
 * Keys are in the order of UTF-16 at cluster version 1, and in that of UTF-8 later. This order is the same for both.
 */
function byKey<T extends { readonly key: string }>(entries: readonly T[]): T[] {
  return entries.toSorted((a, b) => (a.key < b.key ? -1 : 1));
}

/** Returns a copy that JSON can hold, in which a Buffer equals a Uint8Array. */
export function plain<T>(data: T): T {
  return plainValue(data) as T;
}

function plainValue(value: unknown): unknown {
  if (typeof value === "bigint") return { integer: String(value) };
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return { hex: Buffer.from(value).toString("hex") };
  if (Array.isArray(value)) return Array.from(value, (item) => plainValue(item) ?? null);

  const copy: Record<string, unknown> = {};
  for (const [name, field] of Object.entries(value)) {
    if (field !== undefined) copy[name] = plainValue(field);
  }
  return copy;
}

/** Resolves to the code of the error, or to "ok". */
export function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "ok",
    (error: Error & { code?: string }) => error.code ?? error.message,
  );
}

/** Resolves once the key does not exist. It needs no timer, and so works in a simulation too. */
export async function untilGone(clerk: Clerk, key: string): Promise<void> {
  const { entries, revision } = await clerk.list(key, LIMIT);
  if (!entries.some((entry) => entry.key === key)) return;
  for await (const { changes } of clerk.watch(key, { from: revision + 1 })) {
    if (changes.some((change) => change.type === "delete" && change.key === key)) return;
  }
}
