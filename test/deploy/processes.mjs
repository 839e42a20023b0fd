// Runs the nodes that a deployment file describes as plain processes. Commands and variables come from the file; only
// hosts, ports and directories are moved, to loopback and to a scratch folder.
import { execFile, execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const compiler = fileURLToPath(new URL("../../scripts/build.mjs", import.meta.url));
execFileSync(process.execPath, [compiler, "build", "tools/launcher"]);
const { Child, freePorts, until, within } = await import("../../build/tools/launcher/index.js");

const WAIT_MS = 90_000;
const NEXT_RELEASE = `--import=${new URL("next-release.mjs", import.meta.url).href}`;

const withNextRelease = (env) => ({ ...env, NODE_OPTIONS: `${env.NODE_OPTIONS ?? ""} ${NEXT_RELEASE}` });

export async function freePort() {
  const [port] = await freePorts(1);
  return port;
}

export const eventually = (what, check) => until(WAIT_MS, what, check);

export async function run([program, ...args], env = {}) {
  const options = { env: withNextRelease({ ...process.env, ...env }), timeout: WAIT_MS };
  const { stdout, stderr } = await promisify(execFile)(program, args, options);
  return stdout + stderr;
}

/** The machines of one deployment. */
export class Machines {
  #ports = new Map();

  /** Returns the loopback address that stands for `host:port`. */
  async addressOf(address) {
    if (!this.#ports.has(address)) this.#ports.set(address, await freePort());
    return `127.0.0.1:${this.#ports.get(address)}`;
  }

  /** Starts `command` on the machine `host`, whose file system is the folder `root`. */
  async start({ host, root, command: [program, ...args], env: given }) {
    const rooted = (text) => (text.startsWith("/") ? root + text : text);
    const env = Object.fromEntries(Object.entries(given).map(([name, value]) => [name, rooted(value)]));
    const [ownAddress] = env.KVRAFT_NODES.match(new RegExp(`(?<==)${host.replaceAll(".", "\\.")}:\\d+`));
    for (const [address] of given.KVRAFT_NODES.matchAll(/(?<==)[^,]+/g)) {
      env.KVRAFT_NODES = env.KVRAFT_NODES.replace(address, await this.addressOf(address));
    }
    const http = await this.addressOf(`${host}:${env.KVRAFT_HTTP_PORT}`);
    const loopback = { KVRAFT_BIND_HOST: "127.0.0.1", KVRAFT_HTTP_HOST: "127.0.0.1" };
    if (env.KVRAFT_ETCD_PORT !== undefined) {
      Object.assign(env, { KVRAFT_ETCD_HOST: "127.0.0.1", KVRAFT_ETCD_PORT: `${await freePort()}` });
    }
    Object.assign(env, loopback, { KVRAFT_HTTP_PORT: http.split(":")[1], PATH: process.env.PATH });
    const child = new Child(program, args.map(rooted), { name: host, env: withNextRelease(env) });
    const node = {
      env,
      root,
      pid: child.process.pid,
      get log() {
        return child.stderr;
      },
      address: await this.addressOf(ownAddress),
      get: (path) => fetch(`http://${http}${path}`, { signal: AbortSignal.timeout(WAIT_MS) }),
      /** Resolves with the exit code. */
      exited: () => within(WAIT_MS, `${host} exits`, child.ended),
      stop: () => (child.signal("SIGTERM"), node.exited()),
      /** Waits until a GET of `path` on the machine's `port` succeeds. */
      passes: async (path, port = given.KVRAFT_HTTP_PORT) => {
        const url = `http://${await this.addressOf(`${host}:${port}`)}${path}`;
        await until(WAIT_MS, `${host} passes ${path}`, async () => {
          if (!child.isRunning) throw new Error(`${host} has exited with ${await child.ended}:\n${node.log}`);
          return (await fetch(url, { signal: AbortSignal.timeout(5000) }).catch(() => null))?.ok;
        });
      },
    };
    return node;
  }
}
