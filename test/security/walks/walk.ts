// Walks the method tables of both ports, so a new method is in it by default. Each method gets its costliest inputs,
// singly and many at once, from a stranger, a reader and a writer. Meanwhile another user renews a lease on both ports.
//
// The etcd port is walked over gRPC and over the JSON gateway. A sharded store serves only the native port. There the
// commands and queries are routed to the shard of `PREFIX`, and the walk includes those that move shards.

import { request as http1Request } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { setImmediate } from "node:timers/promises";

import { expect, onTestFinished } from "vitest";

import { encodeJson } from "../../../etcd/wire/json-encode.js";
import { METHODS, type Method } from "../../../etcd/wire/methods.js";
import { encodeFrame } from "../../../etcd/wire/protobuf-encode.js";
import { OpKind, QueryKind } from "../../../kvraft/internal.js";
import { StreamKind } from "../../../kvraft/stream-protocol.js";
import { encode, type Runtime } from "../../../runtime/index.js";
import { connect, type KvClient, type NodeAddress } from "../../../server/index.js";
import { MAX_COMMANDS } from "../../../service/entries.js";
import { Status } from "../../../service/internal.js";
import { ShardKind } from "../../../shards/internal.js";
import { FrameKind } from "../../../transport/framing/frames.js";
import { connectTo, type TcpEnd } from "../../../transport/index.js";
import { EtcdClient, joined } from "../../harness/process/etcd-client.js";
import { byDepth } from "../../harness/runner/depth.js";
import { speak } from "../../transport/world.js";
import {
  etcdInputs,
  FILLED,
  jsonInputs,
  LARGE,
  LEASE,
  nativeCommands,
  nativeInputs,
  nativeQueries,
  PREFIX,
  shardCalls,
  type ServedShard,
} from "./costly-inputs.js";
import { closed, SECRET } from "../etcd-scene.js";

export const CLUSTER_ID = "walked";
/** Selects the floods of gRPC and of the native port. */
export const NOT_GATEWAY = /^(?!the gateway)/;
const OTHER = "other/";
const OTHER_LEASE = 99;
/** HTTP/1.1 has no ping, so a call that may not end stays open for this long after its request has been sent. */
const LINGER_MS = 10;

export interface WalkOptions {
  readonly node: NodeAddress;
  readonly etcdPort: number;
  readonly isSharded?: boolean;
  /**
   * The clients' runtime, whose clock must be the node's. If theirs left out stalls and the node's did not, they would
   * ping too rarely on a busy machine, and the node would close their connections as idle.
   */
  readonly runtime: Runtime;
}

/** The calls of one caller to one method with one input. */
interface Flood {
  readonly name: string;
  /** Resolves when the node has answered the calls, or has received those that wait without an end. */
  send(copies: number): Promise<unknown>;
}

/** A user's connections and token. A stranger has neither. */
interface Sender {
  readonly name: string;
  readonly token?: string;
  readonly end?: TcpEnd;
}

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const mayNotEnd = (method: Method): boolean => method.isStream || method.waitsForOthers;

export class Walk {
  readonly #options: WalkOptions;
  #bystander!: { readonly etcd: EtcdClient; readonly end: TcpEnd };
  #owner!: KvClient;
  /** The shards of `PREFIX` and `OTHER`, if the store is sharded. */
  readonly #shards = new Map<string, ServedShard>();
  #senders: readonly Sender[] = [];
  #routes: readonly string[] = [];
  #sessions = 0;

  private constructor(options: WalkOptions) {
    this.#options = options;
  }

  /** Creates the users on a node that has `SECRET` and `CLUSTER_ID`. */
  static async prepare(options: WalkOptions): Promise<Walk> {
    const walk = new Walk(options);
    await walk.#prepare();
    return walk;
  }

  /**
   * Sends each input whose name matches `many` times at once, inside `around`. A deep run first sends it singly. The
   * largest has about `bytes`.
   */
  async oneByOne(
    bytes: number,
    many: number,
    names: RegExp,
    around = (_name: string, act: () => Promise<void>) => act(),
  ): Promise<void> {
    for (const { name, send } of this.#floods(bytes, names)) {
      for (const copies of byDepth([many], [1, many])) {
        await around(`${copies} of ${name}`, () => this.#whileRenewing(name, send(copies)));
      }
    }
  }

  /** Sends the inputs whose names match, without waiting for any reply. */
  async allAtOnce(bytes: number, copies: number, names = /./): Promise<void> {
    const sendAll = async (): Promise<unknown> => {
      const sent: Promise<unknown>[] = [];
      for (const { send } of this.#floods(bytes, names)) {
        sent.push(send(copies));
        // The other user's client runs on this thread too.
        await setImmediate();
      }
      return Promise.all(sent);
    };
    await this.#whileRenewing(`all of ${names} at once`, sendAll());
  }

  *#floods(bytes: number, names: RegExp): Generator<Flood> {
    const { isSharded } = this.#options;
    for (const sender of this.#senders) {
      const ports = [isSharded ? [] : this.#etcdFloods(sender, bytes), this.#nativeFloods(sender, bytes)];
      for (const floods of ports) for (const flood of floods) if (names.test(flood.name)) yield flood;
    }
  }

  /** Renews the other user's lease on both ports, at least once and until `sending` has ended. */
  async #whileRenewing(name: string, sending: Promise<unknown>): Promise<void> {
    const { etcd, end } = this.#bystander;
    const renewal = this.#routed([QueryKind.renewLease, OTHER_LEASE], OTHER);
    const state = { isOver: false };
    const over = sending.finally(() => (state.isOver = true));
    do {
      const renewals = [end.call("kv/KVServer.Ask", [[renewal], null])];
      if (!this.#options.isSharded) {
        renewals.push(etcd.call("leaseKeepAlive", { id: OTHER_LEASE }).catch((error: unknown) => error));
      }
      expectRenewed(name, await Promise.all(renewals));
      await Promise.race([over, this.#options.runtime.clock.sleep(50)]);
    } while (!state.isOver);
  }

  async #prepare(): Promise<void> {
    const { node, etcdPort, runtime } = this.#options;
    const { users } = (this.#owner = closed(
      connect({ nodes: [node], clusterId: CLUSTER_ID, secret: SECRET.peer, runtime }),
    ));
    const logIn = async (name: string, read: string[], write: string[]) => {
      const secret = (await users.set(name, { read, write }, { timeoutMs: 60_000 })) as string;
      const etcd = closed(new EtcdClient({ port: etcdPort }));
      await etcd.login(name, secret);
      const limits = { connectWaitMs: 20_000, rpcTimeoutMs: 60_000, handshakeMs: 20_000, idleMs: 60_000 };
      const end = connectTo({ runtime, ...node, clusterId: CLUSTER_ID, as: "client", secret, limits });
      onTestFinished(() => end.close());
      return { name, etcd, end, token: etcd.token as string };
    };
    const reader = await logIn("reader", [PREFIX], []);
    const writer = await logIn("writer", [PREFIX], [PREFIX]);
    this.#bystander = await logIn("other", [OTHER], [OTHER]);
    if (this.#options.isSharded) await this.#shard();
    await this.#request(this.#bystander.end, [this.#routed([OpKind.grant, OTHER_LEASE, 600_000], OTHER)]);
    await this.#request(writer.end, [this.#routed([OpKind.grant, LEASE, 600_000])]);
    this.#routes = await routesOf(reader.end);
    this.#senders = [{ name: "stranger" }, reader, writer];
  }

  async #shard(): Promise<void> {
    const { shards } = this.#owner;
    const { host, port } = this.#options.node;
    await shards.init();
    await shards.join("home", `${host}:${port}`);
    const { store } = await shards.controller().state();
    for (const prefix of [PREFIX, OTHER]) {
      this.#shards.set(prefix, { ...(await shards.where(prefix)), member: [store.id, "home"] });
    }
  }

  /** Addresses a command or query to the shard of `prefix`, if the store is sharded. */
  #routed(call: readonly unknown[], prefix = PREFIX): readonly unknown[] {
    const place = this.#shards.get(prefix);
    return place === undefined ? call : [ShardKind.routed, place.shard, place.epoch, call];
  }

  /**
   * Puts this many keys under `FILLED`. The first ones belong to `LEASE`. It also gives `LARGE` a value of
   * `valueBytes`.
   */
  async fill(keys: number, valueBytes: number): Promise<void> {
    const { clerk } = this.#owner;
    await clerk.put(LARGE, "v".repeat(valueBytes));
    const { end } = this.#senders.at(-1)!;
    for (let first = 0; first < keys; first += 1000) {
      const puts = times(1000, (i) => [OpKind.put, `${FILLED}${first + i}`, "value", ...(first === 0 ? [LEASE] : [])]);
      await this.#request(end!, [this.#routed([OpKind.transaction, [], puts, []])]);
    }
    let count = 0;
    for await (const _ of clerk.scan(FILLED)) count++;
    if (count !== keys) throw new Error(`the store took ${count} of ${keys} keys`);
  }

  *#etcdFloods({ name, token }: Sender, bytes: number): Generator<Flood> {
    // These are made once, because the other user's client cannot run meanwhile.
    const texts = jsonInputs(bytes);
    for (const method of Object.values(METHODS)) {
      const inputs = etcdInputs(method, bytes);
      for (const [i, input] of inputs.entries()) {
        const send = (copies: number) =>
          this.#callEtcd(method, token, joined(encodeFrame(method.request, input)), copies);
        yield { name: `etcd's ${method.name}, input ${i}, from the ${name}`, send };
      }
      if (method.jsonPaths.length === 0) continue;
      for (const [i, input] of [...inputs, ...texts].entries()) {
        const send = (copies: number) => {
          const body = typeof input === "string" ? input : joined(encodeJson(method.request, input));
          return Promise.all(times(copies, () => this.#callGateway(method, token, body)));
        };
        yield { name: `the gateway's ${method.name}, input ${i}, from the ${name}`, send };
      }
    }
  }

  /** Sends calls on one connection, and discards the responses. */
  async #callEtcd(method: Method, token: string | undefined, body: Buffer, copies: number): Promise<void> {
    const session = connectHttp2(`http://127.0.0.1:${this.#options.etcdPort}`, { maxSessionMemory: 1000 });
    session.on("error", () => {});
    const headers = { ":method": "POST", ":path": method.grpcPath, "content-type": "application/grpc", token };
    const call = () =>
      new Promise<unknown>((resolve) => {
        const stream = session.request(headers).on("error", resolve).on("close", resolve);
        stream.resume().end(body, () => mayNotEnd(method) && resolve(undefined));
      });
    await Promise.all(times(copies, call));
    if (mayNotEnd(method) && !session.destroyed) await new Promise((resolve) => session.ping(resolve));
    session.destroy();
  }

  /** Sends a call on an HTTP/1.1 connection of its own, and discards the response. */
  async #callGateway(method: Method, token: string | undefined, body: Buffer | string): Promise<void> {
    const headers = token === undefined ? {} : { authorization: token };
    const target = { host: "127.0.0.1", port: this.#options.etcdPort, path: `/v3/${method.jsonPaths[0]}` };
    const request = http1Request({ ...target, method: "POST", headers, agent: false }, (response) => response.resume());
    await new Promise((resolve) => {
      request.on("error", resolve).on("close", resolve);
      request.end(body, () => mayNotEnd(method) && resolve(this.#options.runtime.clock.sleep(LINGER_MS)));
    });
    request.destroy();
  }

  *#nativeFloods({ name, end }: Sender, bytes: number): Generator<Flood> {
    const flood = <Input>(what: string, make: () => Input, call: (input: Input) => Promise<unknown>): Flood => ({
      name: `${what} from the ${name}`,
      send: (copies) => {
        const input = make();
        return Promise.all(times(copies, () => call(input).catch(rethrowUnlessRemote)));
      },
    });
    for (const route of this.#routes) {
      if (end === undefined) {
        // A stranger's request comes in place of the handshake, so its arguments are never read.
        const request = () => Buffer.concat([Buffer.of(0, route.length), Buffer.from(route), encode([])]);
        yield flood(route, request, (body) => speak(this.#options.node.port, [FrameKind.request, body]));
        continue;
      }
      for (const [i, args] of nativeInputs(route.split(".").at(-1)!, bytes).entries()) {
        yield flood(
          `${route}, input ${i},`,
          () => args,
          (input) => end.call(route, input),
        );
      }
    }
    if (end === undefined) return;
    // A request holds as many copies of a command or query as its limits allow.
    const batchOf = (each: readonly unknown[]) => (): unknown[] => {
      const fitting = Math.min(MAX_COMMANDS, bytes / encode(each).length, 30_000 / each.flat(5).length);
      return times(Math.max(1, Math.floor(fitting)), () => each);
    };
    const { commands, queries } = this.#storeCalls(bytes);
    for (const [kind, command] of commands) {
      yield flood(`the command ${kind}`, batchOf(command), (batch) => this.#request(end, batch));
    }
    for (const [kind, query] of queries) {
      yield flood(`the query ${kind}`, batchOf(query), (batch) => end.call("kv/KVServer.Ask", [batch, null]));
    }
  }

  /** Returns the store's commands and queries by kind. */
  #storeCalls(bytes: number): Record<"commands" | "queries", [string, readonly unknown[]][]> {
    const commands = nativeCommands(bytes);
    const queries = nativeQueries(bytes);
    const place = this.#shards.get(PREFIX);
    const own = place && shardCalls(bytes, place);
    expectInputsFor({ ...QueryKind, ...StreamKind }, queries);
    if (own !== undefined) expectInputsFor(ShardKind, { ...own.commands, ...own.queries });
    const routed = (calls: object, others = {}): [string, readonly unknown[]][] => [
      ...Object.entries(calls).map(([kind, call]) => [kind, this.#routed(call)]),
      ...Object.entries(others),
    ];
    return { commands: routed(commands, own?.commands), queries: routed(queries, own?.queries) };
  }

  /** Sends commands in a session of their own. */
  async #request(end: TcpEnd, commands: readonly unknown[]): Promise<unknown> {
    const token = String(this.#sessions++).padEnd(22, "-");
    const reply = await end.call<[number, number, [number]]>("kv/KVServer.Register", [token]);
    return reply?.[0] === 0 ? await end.call("kv/KVServer.Request", [reply[2][0], token, 1, commands]) : reply;
  }
}

function expectRenewed(name: string, renewals: unknown[]): void {
  // A native renewal that overtakes a backlog of writes has a fourth field, the empty list of unanswered queries.
  const renewed = [{ 0: Status.ok, 2: [600_000] }, { ttl: 600 }];
  expect({ name, renewals }).toMatchObject({ name, renewals: renewed.slice(0, renewals.length) });
}

function rethrowUnlessRemote(error: Error): void {
  if (error.name !== "RemoteError") throw error;
}

/** Fails if a kind has no input. The exception is the kind that wraps the others. */
function expectInputsFor(kinds: object, inputs: object): void {
  expect([...Object.keys(inputs), "routed"]).toEqual(expect.arrayContaining(Object.keys(kinds)));
}

/** Lists the methods that a client can reach, from the names that the node offers in place of an unknown one. */
export async function routesOf(end: TcpEnd): Promise<string[]> {
  const namesFor = async (route: string): Promise<string[]> => {
    const { message } = (await end.call(route, []).catch((error: unknown) => error)) as Error;
    return Array.from(message.slice(message.indexOf(";")).matchAll(/"(.+?)"/g), ([, name]) => name!);
  };
  const routes: string[] = [];
  for (const group of await namesFor("?/?.?")) {
    for (const service of await namesFor(`${group}/?.?`)) {
      for (const method of await namesFor(`${group}/${service}.?`)) routes.push(`${group}/${service}.${method}`);
    }
  }
  expect(routes).toEqual(expect.arrayContaining(["kv/KVServer.Ask", "node/Members.Poll"]));
  return routes;
}
