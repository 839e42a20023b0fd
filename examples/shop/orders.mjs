import { randomUUID } from "node:crypto";

/**
 * Returns the one order of an idempotency key. `putIf` creates it in one step, so of two concurrent requests only one
 * can.
 */
export async function placeOrder(clerk, key, cents) {
  const order = { id: randomUUID(), cents };
  const { ok } = await clerk.putIf(`orders/${key}`, JSON.stringify(order), 0);
  return ok ? order : clerk.getJSON(`orders/${key}`);
}
