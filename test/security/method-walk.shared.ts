// Walks the method tables of both ports, so a new method is in it by default. Each method gets its costliest inputs, singly and
// many at once, from a stranger, a reader and a writer. Meanwhile another user renews a lease on both ports.

import { connect as connectHttp2 } from "node:http2";
import { setImmediate } from "node:timers/promises";

import { expect, onTestFinished } from "vitest";

import { METHODS, type Method } from "../../etcd/wire/methods.js";
import { encodeFrame } from "../../etcd/wire/protobuf-encode.js";
import { OpKind, QueryKind } from "../../kvraft/internal.js";
import { StreamKind } from "../../kvraft/stream-protocol.js";
import { encode } from "../../runtime/index.js";
import { connect, type NodeAddress } from "../../server/index.js";
import { MAX_COMMANDS } from "../../service/entries.js";
import { FrameKind } from "../../transport/frames.js";
import { connectTo, type TcpEnd } from "../../transport/index.js";
import { EtcdClient, joined } from "../harness/process/etcd-client.js";
import { runtime, speak } from "../transport/world.js";
import {
  etcdInputs,
  FILLED,
  LARGE,
  LEASE,
  nativeCommands,
  nativeInputs,
  nativeQueries,
  PREFIX,
} from "./costly-inputs.js";
import { closed, SECRET } from "./etcd.shared.js";

export const CLUSTER_ID = "walked";

export interface WalkOptions {
  readonly node: NodeAddress;
  readonly etcdPort: number;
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

export class Walk {
  readonly #options: WalkOptions;
  #bystander!: { readonly etcd: EtcdClient; readonly end: TcpEnd; readonly lease: number };
  #root!: EtcdClient;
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

  /** Sends each input singly and then `many` times at once, each time inside `around`. The largest has about `bytes`. */
  async oneByOne(
    bytes: number,
    many: number,
    around = (_name: string, act: () => Promise<void>) => act(),
  ): Promise<void> {
    for (const { name, send } of this.#floods(bytes))
      for (const copies of [1, many])
        await around(`${copies} of ${name}`, () => this.#whileRenewing(name, send(copies)));
  }

  /** Sends the inputs whose names match, without waiting for any reply. */
  async allAtOnce(bytes: number, copies: number, names = /./): Promise<void> {
    const sendAll = async (): Promise<unknown> => {
      const sent: Promise<unknown>[] = [];
      for (const { name, send } of this.#floods(bytes)) {
        if (!names.test(name)) continue;
        sent.push(send(copies));
        // The other user's client runs on this thread too.
        await setImmediate();
      }
      return Promise.all(sent);
    };
    await this.#whileRenewing(`all of ${names} at once`, sendAll());
  }

  *#floods(bytes: number): Generator<Flood> {
    for (const sender of this.#senders) {
      yield* this.#etcdFloods(sender, bytes);
      yield* this.#nativeFloods(sender, bytes);
    }
  }

  /** Renews the other user's lease on both ports, at least once and until `sending` has ended. */
  async #whileRenewing(name: string, sending: Promise<unknown>): Promise<void> {
    const { etcd, end, lease } = this.#bystander;
    const state = { isOver: false };
    const over = sending.finally(() => (state.isOver = true));
    do {
      const renewals = await Promise.all([
        etcd.call("leaseKeepAlive", { id: lease }).catch((error: unknown) => error),
        end.call("kv/KVServer.Ask", [[[QueryKind.renewLease, lease]], false]),
      ]);
      expectRenewed(name, renewals);
      await Promise.race([over, runtime.clock.sleep(50)]);
    } while (!state.isOver);
  }

  async #prepare(): Promise<void> {
    const { node, etcdPort } = this.#options;
    const { users } = closed(connect({ nodes: [node], clusterId: CLUSTER_ID, secret: SECRET.peer }));
    const logIn = async (name: string, read: string[], write: string[]) => {
      const secret = (await users.set(name, { read, write })) as string;
      const etcd = closed(new EtcdClient({ port: etcdPort }));
      await etcd.login(name, secret);
      const limits = { connectWaitMs: 20_000, rpcTimeoutMs: 60_000, idleMs: 60_000 };
      const end = connectTo({ runtime, ...node, clusterId: CLUSTER_ID, as: "client", secret, limits });
      onTestFinished(() => end.close());
      return { name, etcd, end, token: etcd.token as string };
    };
    this.#root = closed(new EtcdClient({ port: etcdPort }));
    await this.#root.login("root", SECRET.peer);
    const reader = await logIn("reader", [PREFIX], []);
    const writer = await logIn("writer", [PREFIX], [PREFIX]);
    const other = await logIn("other", ["other/"], ["other/"]);
    this.#bystander = { ...other, lease: (await other.etcd.call("leaseGrant", { ttl: 600 })).id as number };
    await writer.etcd.call("leaseGrant", { id: LEASE, ttl: 600 });
    this.#routes = await routesOf(reader.end);
    this.#senders = [{ name: "stranger" }, reader, writer];
  }

  /** Puts this many keys under `FILLED`. The first ones belong to `LEASE`. It also gives `LARGE` a value of `valueBytes`. */
  async fill(keys: number, valueBytes: number): Promise<void> {
    await this.#root.call("put", { key: LARGE, value: "v".repeat(valueBytes) });
    const { end } = this.#senders.at(-1)!;
    for (let first = 0; first < keys; first += 1000) {
      const puts = times(1000, (i) => [OpKind.put, `${FILLED}${first + i}`, "value", ...(first === 0 ? [LEASE] : [])]);
      await this.#request(end!, [[OpKind.transaction, [], puts, []]]);
    }
    const { count } = await this.#root.call("range", { key: FILLED, rangeEnd: "app/g", countOnly: true });
    if (count !== keys) throw new Error(`the store took ${count} of ${keys} keys`);
  }

  *#etcdFloods({ name, token }: Sender, bytes: number): Generator<Flood> {
    for (const method of Object.values(METHODS)) {
      for (const [i, input] of etcdInputs(method, bytes).entries()) {
        const send = (copies: number) =>
          this.#callEtcd(method, token, joined(encodeFrame(method.request, input)), copies);
        yield { name: `etcd's ${method.name}, input ${i}, from the ${name}`, send };
      }
    }
  }

  /** Sends calls on one connection, and discards the responses. */
  async #callEtcd(method: Method, token: string | undefined, body: Buffer, copies: number): Promise<void> {
    const session = connectHttp2(`http://127.0.0.1:${this.#options.etcdPort}`, { maxSessionMemory: 1000 });
    session.on("error", () => {});
    const headers = { ":method": "POST", ":path": method.grpcPath, "content-type": "application/grpc", token };
    const mayNotEnd = method.isStream || method.waitsForOthers;
    const call = () =>
      new Promise<unknown>((resolve) => {
        const stream = session.request(headers).on("error", resolve).on("close", resolve);
        stream.resume().end(body, () => mayNotEnd && resolve(undefined));
      });
    await Promise.all(times(copies, call));
    if (mayNotEnd) await new Promise((resolve) => session.ping(resolve));
    session.destroy();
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
      for (const [i, args] of nativeInputs(route.split(".").at(-1)!, bytes).entries())
        yield flood(
          `${route}, input ${i},`,
          () => args,
          (input) => end.call(route, input),
        );
    }
    if (end === undefined) return;
    // A request holds as many copies of a command or query as its limits allow.
    const batchOf = (each: readonly unknown[]) => (): unknown[] => {
      const fitting = Math.min(MAX_COMMANDS, bytes / encode(each).length, 30_000 / each.flat(5).length);
      return times(Math.max(1, Math.floor(fitting)), () => each);
    };
    for (const [kind, command] of entriesFor(OpKind, nativeCommands(bytes)))
      yield flood(`the command ${kind}`, batchOf(command), (batch) => this.#request(end, batch));
    for (const [kind, query] of entriesFor({ ...QueryKind, ...StreamKind }, nativeQueries(bytes)))
      yield flood(`the query ${kind}`, batchOf(query), (batch) => end.call("kv/KVServer.Ask", [batch, false]));
  }

  /** Sends commands in a session of their own. */
  async #request(end: TcpEnd, commands: readonly unknown[]): Promise<unknown> {
    const token = String(this.#sessions++).padEnd(22, "-");
    const reply = await end.call<[number, number, [number]]>("kv/KVServer.Register", [token]);
    return reply?.[0] === 0 ? await end.call("kv/KVServer.Request", [reply[2][0], token, 1, commands]) : reply;
  }
}

function expectRenewed(name: string, renewals: unknown[]): void {
  expect({ name, renewals }).toMatchObject({ name, renewals: [{ ttl: 600 }, [0, expect.anything(), [600_000]]] });
}

function rethrowUnlessRemote(error: Error): void {
  if (error.name !== "RemoteError") throw error;
}

/** Returns the inputs by kind, and fails if a kind has none. */
function entriesFor(kinds: object, inputs: Record<string, readonly unknown[]>): [string, readonly unknown[]][] {
  const deprecated = ["read", "keepLease"];
  expect([...Object.keys(inputs), ...deprecated]).toEqual(expect.arrayContaining(Object.keys(kinds)));
  return Object.entries(inputs);
}

/** Lists the methods that a client can reach, from the names that the node offers in place of an unknown one. */
async function routesOf(end: TcpEnd): Promise<string[]> {
  const namesFor = async (route: string): Promise<string[]> => {
    const { message } = (await end.call(route, []).catch((error: unknown) => error)) as Error;
    return Array.from(message.slice(message.indexOf(";")).matchAll(/"(.+?)"/g), ([, name]) => name!);
  };
  const routes: string[] = [];
  for (const group of await namesFor("?/?.?"))
    for (const service of await namesFor(`${group}/?.?`))
      for (const method of await namesFor(`${group}/${service}.?`)) routes.push(`${group}/${service}.${method}`);
  expect(routes).toEqual(expect.arrayContaining(["kv/KVServer.Ask", "node/Members.Poll"]));
  return routes;
}
