// The mistake: the idempotency key is checked and then set, so two concurrent requests may both find it free.
import { randomUUID } from "node:crypto";

export async function placeOrder(clerk, key, cents) {
  const earlier = await clerk.getJSON(`orders/${key}`);
  if (earlier !== null) return earlier;
  const order = { id: randomUUID(), cents };
  await clerk.putJSON(`orders/${key}`, order);
  return order;
}
