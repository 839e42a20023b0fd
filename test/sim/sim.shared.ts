import { makeService, Network, Server } from "../../labrpc/index.js";
import type { SimRuntime } from "../../sim/index.js";

/** Servers, lossy calls, sleeps and chance: something of everything that a simulation can do. Returns its trace hash. */
export async function busySimulation(runtime: SimRuntime): Promise<string> {
  const { clock, random } = runtime;
  const network = new Network(runtime);
  const server = new Server();
  server.addService(
    makeService("Echo", {
      now: (text: string) => ({ text }),
      later: async (text: string) => {
        await clock.sleep(random.int(0, 300));
        return { text };
      },
    }),
  );
  network.addServer("server", server);
  network.reliable(false);
  network.longReordering(true);
  const clients = Array.from({ length: 10 }, async (_, i) => {
    const own = random.fork?.(`client ${i}`) ?? random;
    const end = network.makeEnd(`end ${i}`);
    network.connect(`end ${i}`, "server");
    for (let n = 0; n < 400; n++) {
      network.enable(`end ${i}`, own.next() < 0.8);
      const reply = await end.call<{ text: string }>(n % 2 ? "Echo.now" : "Echo.later", `${i}/${n}`);
      runtime.note(reply === null ? -1 : reply.text.length);
      if (own.int(0, 3) === 0) await clock.sleep(own.next() * 10);
    }
  });
  await Promise.all(clients);
  return runtime.trace.hash();
}
