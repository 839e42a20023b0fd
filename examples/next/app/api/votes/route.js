import { CHOICES, PREFIX } from "../../../lib/poll.js";
import { getStore } from "../../../lib/store.js";

export async function POST(request) {
  const choice = request.nextUrl.searchParams.get("choice");
  if (!CHOICES.includes(choice)) {
    return Response.json({ error: `choice must be ${CHOICES.join(" or ")}` }, { status: 400 });
  }
  const store = await getStore();
  return Response.json({ count: await store.increment(PREFIX + choice) });
}
