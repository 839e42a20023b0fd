// Runs the manual's recipes for failures as printed, on a simulated cluster that lets those failures happen.

import { simulateStore } from "kvraft/testing";

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

const OUTAGE_MS = 30_000;
const RECOVERY_MS = 20_000;

function printedUnder(page, heading) {
  const text = readFileSync(`node_modules/kvraft/docs/use/${page}.md`, "utf8");
  return new RegExp(`^## ${heading}\n[^]*?^\`\`\`js\n([^]*?)^\`\`\`$`, "m").exec(text)[1];
}

/** Makes printed code into a function of the names that it leaves to its reader. */
async function load(name, code) {
  const IMPORT = /^import .*\n/gm;
  const imports = code.match(IMPORT)?.join("") ?? "";
  const body = code.replace(IMPORT, "");
  writeFileSync(`${name}.mjs`, `${imports}export default async ({ kv, console, myAddress, lead }) => {\n${body}};`);
  return (await import(`./${name}.mjs`)).default;
}

const [saveNote] = /^[^]*^}\n/m.exec(printedUnder("node", "Handle a failed write"));
const leases = printedUnder("locks-and-jobs", "Leases");
const [keepRunning] = /^[^]*^}\n/m.exec(leases);
const makeSaveNote = await load("save-note", `${saveNote}return saveNote;`);
const register = await load("register", leases);
const campaign = await load("campaign", keepRunning + printedUnder("locks-and-jobs", "Elect a leader"));

await test("a write to a leader that is cut off is reported as in doubt", () =>
  simulateStore({ seeds: 3 }, async (cluster) => {
    const kv = cluster.clerk();
    const save = await makeSaveNote({ kv });
    assert.equal(await save("first"), "saved");
    cluster.partition([await cluster.leader(), kv]);
    assert.equal(await save("second"), "perhaps saved");
  }));

await test("a service registers again after it has lost its lease, and ends with its Clerk", () =>
  simulateStore({ seeds: 3 }, async (cluster) => {
    const [kv, observer] = [cluster.clerk(), cluster.clerk()];
    const errors = [];
    const countAfter = async (ms) => (await sleep(ms), (await observer.list("services/web/")).entries.length);
    await register({ kv, console: { error: (error) => errors.push(error) } });
    assert.equal(await countAfter(1000), 1);
    const heal = cluster.partition([kv]);
    assert.equal(await countAfter(OUTAGE_MS), 0);
    heal();
    assert.equal(await countAfter(RECOVERY_MS), 1);
    await kv.close();
    assert.equal(await countAfter(RECOVERY_MS), 0);
    assert.deepEqual(errors, []);
  }));

await test("a leader that is cut off stops before its successor begins, and campaigns again", () =>
  simulateStore({ seeds: 3 }, async (cluster) => {
    const clerks = { a: cluster.clerk(), b: cluster.clerk() };
    const events = [];
    const observed = [];
    for (const [myAddress, kv] of Object.entries(clerks)) {
      const lead = async (token, signal) => {
        events.push(`${myAddress} leads`);
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
        events.push(`${myAddress} stops`);
      };
      const log = (leader) => myAddress === "b" && observed.push(leader);
      void campaign({ kv, myAddress, lead, console: { log, error: (error) => events.push(error) } });
      await sleep(1000);
    }
    const heal = cluster.partition([clerks.a]);
    await sleep(OUTAGE_MS);
    heal();
    await sleep(RECOVERY_MS);
    await clerks.b.close();
    await sleep(RECOVERY_MS);
    assert.deepEqual(events, ["a leads", "a stops", "b leads", "b stops", "a leads"]);
    assert.deepEqual(observed, ["a", "b"]);
  }));
