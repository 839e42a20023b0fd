// A cluster as production runs it, with users that are limited to their prefixes.
import { randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { connect, type NodeConfig } from "../../../server/index.js";
import { Authority } from "../../transport/certificates.js";
import { gateway, type Identity } from "./gateway.js";
import { Cluster, eventually, type ClusterOptions } from "./harness.js";
import { Twins } from "./twins.js";

const SETUP = { timeoutMs: 60_000 };

/** A cluster whose callers must authenticate. */
export abstract class SecuredCluster extends Cluster {
  /** Adds a user that may read and write these prefixes, and resolves to what it presents. */
  abstract addUser(name: string, prefixes: readonly string[]): Promise<Identity>;

  /**
   * Kills the leader `kills` times, and then restarts each node in turn. After each stop, `check` must see the judged
   * program go on. An ordinary user must get no more errors than root meanwhile.
   */
  async disturb(kills: number, check: () => Promise<void>): Promise<void> {
    const twins = new Twins(this, await this.rootOn(this.urlOf(1)), await this.addUser("twin", ["twins/"]));
    const without = async (id: number, stop: () => Promise<void>): Promise<void> => {
      await twins.during(id, async () => {
        await stop();
        await this.leader();
        await check();
        await this.restart(id);
      });
    };
    for (let kill = 0; kill < kills; kill++) {
      const id = await this.leader();
      await without(id, () => this.kill(id));
    }
    for (const id of this.ids) await without(id, () => this.terminate(id));
    twins.assertNoMoreErrorsThanRoot();
  }

  /** Returns the log lines in which a node has denied a call. */
  denials(): string[] {
    const lines = this.ids.flatMap((id) => readFileSync(this.logOf(id), "utf8").split("\n"));
    return lines.filter((line) => line.includes('"audit":true') && /denied/.test(line));
  }

  /** Resolves to the user's secret, if the cluster has one. */
  protected async setUser(name: string, prefixes: readonly string[]): Promise<string | null> {
    await using client = connect({ nodes: this.nodes, ...this.credentialsOf(1) });
    // A caller that is not recognized as its user must not get by as `default`.
    await client.users.set("default", { read: [], write: [] }, SETUP);
    return await client.users.set(name, { read: prefixes, write: prefixes }, SETUP);
  }
}

/** Mutual TLS without a secret: a caller's certificate names its user. */
export class CertificateCluster extends SecuredCluster {
  readonly #authority = new Authority("judges");
  readonly #root = this.#authority.issue("1");
  protected override readonly scheme = "https";

  static async start(options: ClusterOptions = {}): Promise<CertificateCluster> {
    return new CertificateCluster(await Cluster.place()).begin(options);
  }

  protected override credentialsOf(id: number): Partial<NodeConfig> {
    return { tls: this.#authority.issue(String(id), "127.0.0.1") };
  }

  override rootOn(): Promise<Identity> {
    return Promise.resolve({ tls: this.#root });
  }

  override async addUser(name: string, prefixes: readonly string[]): Promise<Required<Pick<Identity, "tls">>> {
    await this.setUser(name, prefixes);
    return { tls: this.#authority.issue(name) };
  }

  /** Like `addUser`, but resolves to the paths of the user's files. */
  async addUserFiles(name: string, prefixes: readonly string[]): Promise<Record<string, string>> {
    const { tls } = await this.addUser(name, prefixes);
    const written = Object.entries(tls).map(([part, pem]: [string, string]) => {
      const path = join(this.directory, `${name}-${part}.pem`);
      writeFileSync(path, pem, { mode: 0o600 });
      return [part, path];
    });
    return Object.fromEntries(written) as Record<string, string>;
  }
}

/** A secret without TLS: a caller logs in with its password. */
export class PasswordCluster extends SecuredCluster {
  readonly #secret = randomUUID();
  /** The TLS settings that a caller needs besides its token. */
  protected readonly trust: Identity = {};

  static async start(options: ClusterOptions = {}): Promise<PasswordCluster> {
    return new PasswordCluster(await Cluster.place()).begin(options);
  }

  protected override credentialsOf(): Partial<NodeConfig> {
    return { secret: this.#secret };
  }

  override rootOn(url: string): Promise<Identity> {
    return this.#logIn(url, "root", this.#secret);
  }

  override async addUser(name: string, prefixes: readonly string[]): Promise<Identity & { password: string }> {
    const password = (await this.setUser(name, prefixes)) as string;
    return { password, ...(await eventually(`${name} logs in`, () => this.#logIn(this.urlOf(1), name, password))) };
  }

  async #logIn(url: string, name: string, password: string): Promise<Identity> {
    const { token } = await gateway<{ token: string }>(url, "auth/authenticate", { name, password }, this.trust);
    return { ...this.trust, token };
  }
}

/** A secret, and TLS on the etcd port: a caller has no certificate, and logs in with its password. */
export class TlsPasswordCluster extends PasswordCluster {
  readonly authority = new Authority("judges");
  protected override readonly scheme = "https";
  protected override readonly trust = { tls: { ca: this.authority.certificate } };

  static override async start(options: ClusterOptions = {}): Promise<TlsPasswordCluster> {
    return new TlsPasswordCluster(await Cluster.place()).begin(options);
  }

  protected override portSettings(): Partial<NodeConfig> {
    const { cert, key } = this.authority.issue("etcd", "127.0.0.1");
    return { etcdTls: { cert, key }, etcdAllowPassword: true };
  }
}
