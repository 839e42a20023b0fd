import { expect } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import type { KvClient } from "../../../server/index.js";

export const NEW = { map: [5], east: [6], west: [7] };
export const KEYS = Array.from({ length: 12 }, (_, i) => `tenant${i}/key`).sort();

export const fill = (clerk: Clerk, value = "saved") => Promise.all(KEYS.map((key) => clerk.put(key, value)));
export const valuesOf = async (clerk: Clerk) => [...new Set(await Promise.all(KEYS.map((key) => clerk.get(key))))];
export const stateOf = (client: KvClient) => client.shards.controller().state();
export const ownersOf = async (client: KvClient) => (await stateOf(client)).placements.map(({ owner }) => owner?.name);
export const failure = (code: string, text: string) => ({ code, message: expect.stringContaining(text) as string });
