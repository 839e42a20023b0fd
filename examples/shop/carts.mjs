// The carts are in the store, because a customer's next request may reach another instance.

const prefixOf = (cart) => `carts/${encodeURIComponent(cart)}/`;

export async function addToCart(clerk, cart, item, cents) {
  await clerk.put(prefixOf(cart) + item, String(cents));
}

export async function totalOf(clerk, cart) {
  const { entries } = await clerk.list(prefixOf(cart));
  return entries.reduce((sum, { value }) => sum + Number(value), 0);
}
