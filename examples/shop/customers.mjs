// The customers of the tests, and what must hold after their purchases.
import assert from "node:assert/strict";

const PRICES = { tea: 450, cup: 1200 };
const TOTAL = PRICES.tea + PRICES.cup;

/** Sends one request to the shop. It rejects unless that has succeeded. */
export async function request(url, method, body = {}) {
  const headers = { "content-type": "application/json", "idempotency-key": "checkout" };
  const reply = await fetch(url, { method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(3000) });
  await reply.arrayBuffer();
  if (!reply.ok) throw new Error(`the shop has answered ${reply.status}`);
}

/** Fills a cart and orders it. `send(path, method, body)` picks an instance for each request. */
export async function purchase(send, cart, clicks) {
  for (const [item, cents] of Object.entries(PRICES)) await send(`/carts/${cart}/${item}`, "PUT", { cents });
  await Promise.all(Array.from({ length: clicks }, () => send(`/carts/${cart}/order`, "POST")));
}

export async function checkCharges(clerk, carts) {
  const charges = [];
  for await (const { value } of clerk.scan("charges/")) charges.push(JSON.parse(value));
  for (const cart of carts) {
    const paid = charges.filter((charge) => charge.cart === cart).map(({ cents }) => cents);
    assert.equal(paid.length, 1, `cart ${cart} was charged ${paid.length} times`);
    assert.equal(paid[0], TOTAL, `cart ${cart} was charged ${paid[0]} cents instead of ${TOTAL}`);
  }
}
