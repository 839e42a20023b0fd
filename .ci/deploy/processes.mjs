// Runs the nodes that a deployment file describes as plain processes. Commands and variables come from the file; only hosts,
// ports and directories are moved, to loopback and to a scratch folder.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

const WAIT_MS = 90_000;
const children = new Set();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

/** The ports lie below the ephemeral range, so that no outgoing connection takes one before its node listens. */
let nextPort = 20_000 + (process.pid % 100) * 100;

export async function freePort() {
  const port = nextPort++;
  const server = createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
  } catch {
    return freePort();
  }
  await once(server.close(), "close");
  return port;
}

export async function until(what, condition) {
  const deadline = Date.now() + WAIT_MS;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
    await sleep(100);
  }
}

export async function run([program, ...args], env = {}) {
  const options = { env: { ...process.env, ...env }, timeout: WAIT_MS };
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
    Object.assign(env, loopback, { KVRAFT_HTTP_PORT: http.split(":")[1], PATH: process.env.PATH });
    const child = spawn(program, args.map(rooted), { env, stdio: ["ignore", "ignore", "pipe"] });
    children.add(child);
    const node = {
      env,
      log: "",
      address: await this.addressOf(ownAddress),
      get: (path) => fetch(`http://${http}${path}`, { signal: AbortSignal.timeout(WAIT_MS) }),
      /** Resolves with the exit code. */
      exited: () => until(`${host} exits`, () => !children.has(child)).then(() => child.exitCode),
      stop: () => (child.kill("SIGTERM"), node.exited()),
      /** Waits until a GET of `path` on the machine's `port` succeeds. */
      passes: async (path, port = given.KVRAFT_HTTP_PORT) => {
        const url = `http://${await this.addressOf(`${host}:${port}`)}${path}`;
        await until(`${host} passes ${path}`, async () => {
          if (!children.has(child)) throw new Error(`${host} has exited with ${child.exitCode}:\n${node.log}`);
          return (await fetch(url, { signal: AbortSignal.timeout(5000) }).catch(() => null))?.ok;
        });
      },
    };
    child.stderr.on("data", (text) => (node.log += text));
    child.on("close", () => children.delete(child));
    return node;
  }
}
