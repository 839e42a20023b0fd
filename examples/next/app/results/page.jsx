import { PREFIX } from "../../lib/poll.js";
import { getStore } from "../../lib/store.js";

// `next build` prerenders this page, and the server renders it again at most once an hour.
export const revalidate = 3600;

export default async function Results() {
  const store = await getStore();
  const { entries } = await store.list(PREFIX);
  const total = entries.reduce((sum, { value }) => sum + Number(value), 0);
  return <main className="mx-auto mt-16 max-w-md rounded-xl bg-white p-8 shadow">{`${total} votes so far`}</main>;
}
