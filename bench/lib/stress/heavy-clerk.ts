// A heavy client for fairness.ts: many callers of one Clerk, which put values of a kilobyte until the process is
// killed. Its argument is the list of nodes. Unlike the many Clerks of `kvraft bench`, a single one lets its requests
// grow.

import { connect } from "kvraft/server";

const CALLERS = 256;
const VALUE = "v".repeat(1000);

const [nodes = ""] = process.argv.slice(2);
const { clerk } = connect(nodes);

async function keepPutting(key: string): Promise<never> {
  for (;;) await clerk.put(key, VALUE);
}

await Promise.all(Array.from({ length: CALLERS }, (_, caller) => keepPutting(`heavy/${caller}`)));
