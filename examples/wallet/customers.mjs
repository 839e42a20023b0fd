// The customers of the tests, and what must hold after their deposits. `pickUrl` chooses an instance for each request.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

const CENTS = 100;
const ATTEMPTS = 100;

async function send(pickUrl, method, path) {
  for (let i = 0; i < ATTEMPTS; i++) {
    try {
      const reply = await fetch(pickUrl() + path, { method, signal: AbortSignal.timeout(1000) });
      const body = await reply.json();
      if (reply.ok) return body;
    } catch {
      // The instance is down or slow, so the customer tries again.
    }
    await sleep(500);
  }
  assert.fail(`${method} ${path} has failed ${ATTEMPTS} times`);
}

export async function visitAndDeposit(pickUrl, id) {
  await send(pickUrl, "POST", "/visits");
  await send(pickUrl, "PUT", `/deposits/${id}?cents=${CENTS}`);
}

/** Also waits for a statement with the final balance. */
export async function checkWallet(pickUrl, customers) {
  for (let i = 0; i < ATTEMPTS; i++) {
    const { balance, visits, statements } = await send(pickUrl, "GET", "/");
    assert.ok(visits >= customers, `only ${visits} of ${customers} visits were counted`);
    assert.equal(balance, customers * CENTS, `the balance is ${balance} cents after deposits of ${customers * CENTS}`);
    for (const [at, { number }] of statements.entries()) {
      assert.ok(number !== statements[at + 1]?.number, `statement ${number} was issued twice`);
    }
    if (statements.at(-1)?.cents === balance) return;
    await sleep(500);
  }
  assert.fail("no statement has the final balance");
}
