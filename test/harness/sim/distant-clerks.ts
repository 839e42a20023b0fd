import { makeClerk, startKVServer, type Clerk } from "../../../kvraft/index.js";
import type { KVServerOptions } from "../../../kvraft/index.js";
import { makeService, Network, Server, type Caller, type ClientEnd, type Service } from "../../../labrpc/index.js";
import { Persister } from "../../../raft/index.js";
import type { Runtime } from "../../../runtime/index.js";

export interface ProcessOptions {
  /** The round-trip time to the server. Default 2 ms. */
  readonly delayMs?: number;
  readonly timeOfDay?: () => number;
  readonly suspendedMs?: () => number;
  readonly warn?: (message: string) => void;
}

export interface OneServer {
  /** Returns the clerk of a new process. */
  clerk(options?: ProcessOptions): Clerk;
  /** The server answers no request from now on. */
  silence(): void;
}

const USER: Caller = { role: "client", name: "user" };

/** The labs' network names no caller, and a server asks its guard only about requests that have one. */
function calledByUser({ name, handlers }: Service): Service {
  const named = [...handlers].map(([method, handler]) => [method, (args: unknown) => handler(args, USER)]);
  return makeService(name, Object.fromEntries(named));
}

/** Starts one server, for clerks that differ in their distance and their wall clocks. */
export function oneServer(runtime: Runtime, options: Partial<KVServerOptions> = {}): OneServer {
  const { clock, random } = runtime;
  const network = new Network(runtime);
  let count = 0;
  let isSilent = false;
  const endOf = (): ClientEnd => network.makeEnd(`end ${count++}`, "server");
  const server = startKVServer({
    ...options,
    servers: [endOf()],
    me: 0,
    persister: new Persister(),
    maxRaftState: -1,
    runtime,
  });
  const service = options.guard === undefined ? server.service : calledByUser(server.service);
  network.addServer("server", new Server(server.raft.service, service));
  return {
    silence: () => void (isSilent = true),
    clerk({ delayMs = 2, ...others } = {}) {
      const end = endOf();
      const call = async <Reply>(method: string, args: unknown): Promise<Reply | null> => {
        await clock.sleep(delayMs * (0.4 + 0.2 * random.next()));
        const reply = isSilent ? null : await end.call<Reply>(method, args);
        await clock.sleep(delayMs / 2);
        return isSilent ? null : reply;
      };
      return makeClerk([{ ...end, call }], { runtime: { clock, random, ...others } });
    },
  };
}
