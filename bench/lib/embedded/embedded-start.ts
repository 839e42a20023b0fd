// The program whose run the benchmark "embedded" times: it opens a store, reads one key, and closes the store.
// It prints its CPU time in milliseconds.

import { writeSync } from "node:fs";

import { keyOf, OPEN, VALUE_BYTES } from "./embedded.js";

const [name, dir, path] = process.argv.slice(2) as [keyof typeof OPEN, string, string];
const store = await OPEN[name](dir, path);
if (String(await store.get(keyOf(7))).length !== VALUE_BYTES) throw new Error(`${name} has lost a key`);
await store.close();
const { user, system } = process.cpuUsage();
writeSync(1, String((user + system) / 1000));
