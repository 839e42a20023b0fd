// Usage: node cost.mjs postgres | redis | wallet [SEEDS]
// Prints the CPU time of a seed, after a warm-up. It is not in bench/, because it needs this folder's packages.
import { simulateStore } from "kvraft/testing";

const EXAMPLES = "./node_modules/kvraft/examples";
const [subject, seeds = "40"] = process.argv.slice(2);

async function loadBody() {
  if (subject === "wallet") return (await import(`${EXAMPLES}/wallet/scenario.mjs`)).walletScenario;
  const { startPostgres, startRedis } = await import(`${EXAMPLES}/fakes/${subject}.mjs`);
  return async (cluster) => {
    await (startPostgres ?? startRedis)(cluster, { sql: "CREATE TABLE writes (n serial)" });
    for (let i = 0; i < 2; i++) cluster.run("./writer.mjs", { args: [subject] });
    await cluster.chaos(10_000);
  };
}

const body = await loadBody();
await simulateStore({ seeds: 5 }, body);
const before = process.cpuUsage();
await simulateStore({ seeds: Number(seeds) }, body);
const { user, system } = process.cpuUsage(before);
// The first seed runs twice.
const ms = (user + system) / 1000 / (Number(seeds) + 1);
console.log(`${subject}: ${Math.round(ms)} ms a seed, at most ${process.resourceUsage().maxRSS >> 10} MiB`);
