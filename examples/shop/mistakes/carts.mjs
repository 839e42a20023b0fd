// The mistake: the carts are in this module, so another instance does not see them, and a restart loses them.

const carts = new Map();

export async function addToCart(_clerk, cart, item, cents) {
  carts.set(cart, { ...carts.get(cart), [item]: cents });
}

export async function totalOf(_clerk, cart) {
  return Object.values(carts.get(cart) ?? {}).reduce((sum, cents) => sum + cents, 0);
}
