import {
  encode,
  makeService,
  type ClientEnd,
  type GetResult,
  type KVSrv,
  type PutResult,
  type Runtime,
  type RuntimeOptions,
  type Service,
  type VersionedClerk,
} from "../index.js";

// A key/value store on a single server, in which every key has a version. The network may lose requests and replies.
// This lab needs no Raft. Run `npx kvraft lab kvsrv` after each change.

interface GetArgs {
  key: string;
}

interface PutArgs {
  key: string;
  value: string;
  version: number;
}

interface PutReply {
  /** Only the clerk can know that it has resent a put, so the server never replies ErrMaybe. */
  err: "OK" | "ErrNoKey" | "ErrVersion";
}

class Server implements KVSrv {
  readonly service: Service;
  data = new Map<string, { value: string; version: number }>();

  constructor() {
    this.service = makeService("KVSrv", {
      Get: (args: GetArgs) => this.get(args),
      Put: (args: PutArgs) => this.put(args),
    });
  }

  get(_args: GetArgs): GetResult {
    // TODO: return the key's value and version, or { err: "ErrNoKey", value: "", version: 0 }.
    throw new Error("Server.get is not written yet");
  }

  put(_args: PutArgs): PutReply {
    // TODO: if the version is the key's current one, store the value and raise the version by one. Version 0 creates a
    // missing key. Otherwise reply ErrNoKey if the key is missing, and ErrVersion if it exists. Keep nothing per
    // client.
    throw new Error("Server.put is not written yet");
  }

  /** The tests measure the server's memory by this, so encode every field that you add. */
  snapshot(): Uint8Array {
    return encode([...this.data]);
  }
}

class Clerk implements VersionedClerk {
  readonly server: ClientEnd;
  readonly runtime: Runtime;

  constructor(server: ClientEnd, { runtime }: RuntimeOptions) {
    this.server = server;
    this.runtime = runtime;
  }

  async get(_key: string): Promise<GetResult> {
    // TODO: const reply = await this.server.call<GetResult>("KVSrv.Get", { key });
    // The reply is null if a message was lost. Then wait 100 ms with `this.runtime.clock.sleep`, and try again.
    throw new Error("Clerk.get is not written yet");
  }

  async put(_key: string, _value: string, _version: number): Promise<PutResult> {
    // TODO: resend the put until the server replies. If a resent put gets ErrVersion, an earlier copy may have been
    // applied and its reply lost, so return ErrMaybe.
    throw new Error("Clerk.put is not written yet");
  }
}

export function startKVSrv(_options: RuntimeOptions): KVSrv {
  return new Server();
}

export function makeKVSrvClerk(server: ClientEnd, options: RuntimeOptions): VersionedClerk {
  return new Clerk(server, options);
}
