// An operator runs two clusters on one pool of machines, which it reuses with any id, while machines crash and links fail. Programs
// append to their own cluster as ordinary users all the time.

import assert from "node:assert/strict";

import { forkRandom, type Random } from "../../../runtime/index.js";
import type { KvClient, NodeAddress } from "../../../server/index.js";
import type { NodeSettings } from "../../../tools/sweep/nodes/index.js";
import type { Pool } from "./pool.js";

export const MACHINES = 8;
const STEPS = 8;
const MAX_ID = 6;
/** Every accepted command and every call must finish within this time. */
const LIMIT = { timeoutMs: 60_000 };

interface Placed {
  readonly machine: number;
  address: NodeAddress;
  settings: NodeSettings;
}

/** The present members of one cluster, and what its programs have written. */
class Site {
  readonly members: Placed[] = [];
  readonly acknowledged = new Map<string, string>();
  isChanged = false;
}

const textOf = ({ host, port }: NodeAddress): string => `${host}:${port}`;

export class Reuse {
  /** The steps so far, which explain a failure. */
  readonly steps: string[] = [];
  readonly #pool: Pool;
  readonly #random: Random;
  readonly #sites = [new Site(), new Site()];
  readonly #free = Array.from({ length: MACHINES }, (_, i) => i + 1);
  #directories = 0;
  #isOver = false;

  constructor(pool: Pool) {
    this.#pool = pool;
    this.#random = forkRandom(pool.net.runtime.random, "operator");
  }

  async run(): Promise<void> {
    await Promise.all(this.#sites.map((site, i) => this.#found(site, i === 0 ? 3 : this.#random.int(1, 2))));
    const programs = [];
    for (const [i, site] of this.#sites.entries()) {
      const secret = await this.#as(site, ({ users }) => users.set("app", { read: ["app/"], write: ["app/"] }));
      for (const count of [1, site.members.length]) {
        const nodes = site.members.slice(0, count).map(({ address }) => textOf(address));
        const client = this.#pool.net.connect({ nodes, secret });
        await client.ready();
        programs.push(this.#append(client, site, `app/${i}-${programs.length}`));
      }
    }
    await Promise.all([...programs, this.#operate()]);
    for (const site of this.#sites) {
      const { entries } = await this.#as(site, ({ clerk }) => clerk.list("app/", LIMIT));
      assert.deepEqual(new Map(entries.map(({ key, value }) => [key, value])), site.acknowledged);
    }
  }

  async #append({ clerk }: KvClient, site: Site, key: string): Promise<void> {
    for (let i = 0; !this.#isOver; i++) {
      await clerk.append(key, `${i} `, LIMIT);
      site.acknowledged.set(key, `${site.acknowledged.get(key) ?? ""}${i} `);
      await this.#pool.sleep(500);
    }
  }

  async #operate(): Promise<void> {
    const actions = {
      add: (site: Site) => this.#add(site),
      remove: (site: Site) => this.#remove(site),
      replace: (site: Site) => this.#replace(site),
      move: (site: Site) => this.#move(site),
      trial: (site: Site) => this.#trial(site),
      "kill the spare voters": (site: Site) => this.#killSpares(site),
      isolate: (site: Site) => this.#isolate(site),
    };
    for (let i = 0; i < STEPS; i++) {
      const site = this.#pick(this.#sites);
      const [name, act] = this.#pick(Object.entries(actions));
      const members = site.members.map(({ address }) => `${address.id}=${textOf(address)}`);
      this.steps.push(`${Math.round(this.#pool.net.runtime.clock.now())} ms: ${name} in ${members.join(",")}`);
      await act(site);
      await this.#pool.sleep(this.#random.int(0, 2500));
      assert.deepEqual(this.#pool.net.failures, []);
      for (const { machine } of this.#sites.flatMap((each) => each.members)) {
        assert.equal(this.#pool.net.node(machine).status().isRemoved, false, `machine ${machine} has left`);
      }
    }
    this.#isOver = true;
  }

  #pick<T>(list: readonly T[]): T {
    return list[this.#random.int(0, list.length - 1)]!;
  }

  /** Runs a command with a new client, as the command line does. */
  async #as<T>(site: Site, command: (client: KvClient) => Promise<T>): Promise<T> {
    const client = this.#pool.net.connect({ nodes: site.members.map(({ address }) => textOf(address)) });
    try {
      return await command(client);
    } finally {
      await client.close();
    }
  }

  /** Takes a machine from the pool, and stops whatever it still runs. */
  #take(): number {
    const [machine] = this.#free.splice(this.#random.int(0, this.#free.length - 1), 1);
    if (this.#pool.net.machine(machine).isOn) this.#pool.net.crash(machine);
    return machine;
  }

  #start({ machine, settings }: Placed): Promise<unknown> {
    return this.#pool.net.start(machine, settings);
  }

  async #found(site: Site, size: number): Promise<void> {
    const machines = Array.from({ length: size }, () => this.#take());
    const nodes = machines.map((machine, i) => ({ ...this.#pool.net.addressOf(machine), id: i + 1 }));
    site.members.push(
      ...nodes.map((address, i) => ({ machine: machines[i], address, settings: { nodes, myid: i + 1 } })),
    );
    await Promise.all(site.members.map((member) => this.#start(member)));
    await this.#pool.named(...machines);
  }

  /** Starts an empty node under an id that the cluster does not have now, and may have had before. */
  async #startJoiner(site: Site): Promise<Placed> {
    const ids = Array.from({ length: MAX_ID }, (_, i) => i + 1);
    const id = this.#pick(ids.filter((each) => !site.members.some(({ address }) => address.id === each)));
    const machine = this.#take();
    const address = { ...this.#pool.net.addressOf(machine), id };
    const nodes = [address, this.#pick(site.members).address];
    const joiner = { machine, address, settings: { join: true, myid: id, nodes, dataDir: `/${++this.#directories}` } };
    await this.#start(joiner);
    return joiner;
  }

  /** Returns a machine to the pool. Half of them are switched off at once, and the others find out by themselves. */
  #retire(site: Site, member: Placed): void {
    site.members.splice(site.members.indexOf(member), 1);
    site.isChanged = true;
    if (this.#random.next() < 0.5) this.#pool.net.crash(member.machine, true);
    this.#free.push(member.machine);
  }

  async #add(site: Site): Promise<void> {
    if (this.#free.length === 0 || site.members.length === MAX_ID - 1) return;
    const joiner = await this.#startJoiner(site);
    await this.#as(site, ({ members }) => members.add(joiner.address, LIMIT));
    site.members.push(joiner);
    site.isChanged = true;
  }

  async #remove(site: Site): Promise<void> {
    if (site.members.length === 1) return;
    const member = this.#pick(site.members);
    await this.#as(site, ({ members }) => members.remove(member.address.id, LIMIT));
    this.#retire(site, member);
  }

  async #replace(site: Site): Promise<void> {
    if (this.#free.length === 0) return;
    const member = this.#pick(site.members);
    const joiner = await this.#startJoiner(site);
    await this.#as(site, ({ members }) => members.replace(member.address.id, joiner.address, LIMIT));
    site.members.push(joiner);
    this.#retire(site, member);
  }

  /** Restarts a node at another port. Until the members have changed, the other nodes would need new settings for that. */
  async #move(site: Site): Promise<void> {
    if (!site.isChanged || site.members.length === 1) return;
    const member = this.#pick(site.members);
    this.#pool.net.crash(member.machine);
    member.address = { ...member.address, port: member.address.port + 1 };
    member.settings = { ...member.settings, nodes: site.members.map(({ address }) => address) };
    await this.#start(member);
    await this.#pool.sleep(8000);
    const { members } = await this.#as(site, (client) => client.members.list());
    assert.equal(members.find(({ id }) => id === member.address.id)?.address, textOf(member.address));
  }

  /** Leaves a trial running on a machine of the pool. */
  async #trial(site: Site): Promise<void> {
    if (this.#free.length === 0) return;
    const backup = await this.#pool.backupOf(site.members.map(({ address }) => textOf(address)));
    const machine = this.#take();
    await this.#pool.restore(backup, [machine], { trial: true, dataDir: `/${++this.#directories}` });
    this.#free.push(machine);
  }

  async #killSpares(site: Site): Promise<void> {
    const { failuresTolerated } = await this.#as(site, ({ members }) => members.list());
    const others = [...site.members];
    const victims = Array.from(
      { length: failuresTolerated },
      () => others.splice(this.#random.int(0, others.length - 1), 1)[0],
    );
    for (const { machine } of victims) this.#pool.net.crash(machine, this.#random.next() < 0.5);
    await this.#as(site, ({ clerk }) => clerk.put("probe", "", LIMIT));
    await Promise.all(victims.map((victim) => this.#start(victim)));
  }

  /** Without a leader, a node asks every address that it knows, also those that have been reused. */
  async #isolate(site: Site): Promise<void> {
    const { machine } = this.#pick(site.members);
    const mates = site.members.map((member) => member.machine).filter((other) => other !== machine);
    for (const other of mates) this.#pool.cut(machine, other);
    await this.#pool.sleep(4000);
    for (const other of mates) this.#pool.heal(machine, other);
    await this.#pool.sleep(3000);
  }
}
