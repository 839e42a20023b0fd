import { connection } from "next/server";

import { PREFIX, votesIn } from "../lib/poll.js";
import { getStore } from "../lib/store.js";
import { Poll } from "./poll.jsx";

export default async function Page() {
  // Without this, `next build` would render the page only once.
  await connection();
  const store = await getStore();
  const { entries } = await store.list(PREFIX);
  const votes = votesIn(new Map(entries.map(({ key, value }) => [key, value])));
  return (
    <main className="mx-auto mt-16 max-w-md rounded-xl bg-white p-8 shadow">
      <h1 className="text-2xl font-semibold">Which is easier to understand?</h1>
      <p className="mt-1 text-slate-600">Open this page twice, and vote in one window.</p>
      <Poll initialVotes={votes} />
    </main>
  );
}
