// A web shop, of which any number of instances may run. It knows nothing of the simulator.
// Its settings are PORT, PAYMENTS_URL, and the KVRAFT_* variables by which `connect` finds the cluster.
import express from "express";
import { connect } from "kvraft/server";

import { addToCart, totalOf } from "./carts.mjs";
import { placeOrder } from "./orders.mjs";
import { stopOnSignal } from "./shutdown.mjs";

const client = connect({ timeoutMs: 2000 });
const { clerk } = client;
const app = express().use(express.json());

app.put("/carts/:cart/:item", async (request, response) => {
  const { cart, item } = request.params;
  const cents = request.body?.cents;
  if (!Number.isInteger(cents) || cents <= 0) return response.status(400).json({ error: "cents must be positive" });
  await addToCart(clerk, cart, item, cents);
  response.sendStatus(204);
});

app.post("/carts/:cart/order", async (request, response) => {
  const key = request.get("idempotency-key");
  if (!key) return response.status(400).json({ error: "send an Idempotency-Key header" });
  const { cart } = request.params;
  const order = await placeOrder(clerk, `${cart}/${key}`, await totalOf(clerk, cart));
  await charge(order, cart);
  console.log(`order ${order.id} of cart ${cart} is paid`);
  response.status(201).json(order);
});

// Every route is safe to repeat, so the client may retry any error of the store or the provider.
app.use((error, request, response, _next) => {
  console.error(`${request.method} ${request.path}: ${error.message}`);
  response.status(error.expose ? error.status : 503).json({ error: error.expose ? error.message : "try again" });
});

/** The provider charges once for each idempotency key. */
async function charge({ id, cents }, cart) {
  const reply = await fetch(`${process.env.PAYMENTS_URL}/charges`, {
    method: "POST",
    headers: { "idempotency-key": id },
    body: JSON.stringify({ cart, cents }),
    signal: AbortSignal.timeout(2000),
  });
  if (!reply.ok) throw new Error(`the payment provider has answered ${reply.status}`);
}

const server = app.listen(process.env.PORT, (error) => {
  if (error) throw error;
  console.log(`listening on port ${server.address().port}`);
});
stopOnSignal(server, client);
