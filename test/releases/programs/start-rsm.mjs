// Replicates a sum with `startRsm` in virtual time, and prints it.
import { Network, Persister, simulate, startRsm } from "kvraft";

let total = 0;
const stateMachine = {
  apply: (n) => (total += n),
  snapshot: () => new TextEncoder().encode(String(total)),
  restore: (bytes) => void (total = Number(new TextDecoder().decode(bytes))),
};

await simulate({ seed: 1 }, async (runtime) => {
  const servers = [new Network(runtime).makeEnd("self")];
  const { rsm } = startRsm({ servers, me: 0, persister: new Persister(), maxRaftState: 1000, runtime, stateMachine });
  await runtime.clock.sleep(3000);
  for (let i = 1; i < 200; i++) await rsm.submit(1);
  console.log(await rsm.submit(1));
});
