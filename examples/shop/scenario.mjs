// The shop under `cluster.run`: first through random faults, then through a rolling restart.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { checkCharges, purchase, request } from "./customers.mjs";

const file = (name) => new URL(name, import.meta.url);

/** `modules` may replace one of the shop's files. */
export async function shopScenario(cluster, modules) {
  const env = { PORT: "3000", PAYMENTS_URL: "http://payments:9000" };
  cluster.run(file("payments.mjs"), { name: "payments", env: { PORT: "9000" } });
  const webs = ["web1", "web2"].map((name) => cluster.run(file("server.mjs"), { name, env, modules }));
  /** The instances to which the load balancer sends requests. */
  let inService = webs;
  const carts = [];

  function send(path, method, body) {
    const { name } = inService[cluster.random.int(0, inService.length - 1)];
    return request(`http://${name}:3000${path}`, method, body);
  }

  function sendUntilDone(...args) {
    return send(...args).catch(() => sleep(300).then(() => sendUntilDone(...args)));
  }

  function sendOnce(...args) {
    return send(...args).catch((error) => assert.fail(`a restart has dropped ${args[0]}: ${error.cause ?? error}`));
  }

  /** One customer in four clicks twice. */
  function nextPurchase(sender) {
    const cart = `c${carts.length + 1}`;
    carts.push(cart);
    return purchase(sender, cart, cluster.random.int(1, 4) === 1 ? 2 : 1);
  }

  const faults = cluster.chaos(8000);
  for (let i = 0; i < 6; i++) await Promise.all([nextPurchase(sendUntilDone), sleep(1000)]);
  await faults;
  // TCP may still be waiting to retransmit, and the cluster may need an election.
  await sleep(10_000);

  for (const web of webs) {
    const purchasing = nextPurchase(sendOnce);
    const restarting = sleep(cluster.random.int(0, 150)).then(async () => {
      inService = webs.filter((each) => each !== web);
      await sleep(20);
      web.kill("SIGTERM");
      assert.equal(await web.exited({ timeoutMs: 30_000 }), 0);
      web.start();
      await web.listening();
      inService = webs;
    });
    await Promise.all([purchasing, restarting]);
  }
  await checkCharges(cluster.clerk(), carts);
}
