import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { freePorts } from "../../harness/process/nodes.js";
import { Child, run, scratchDirectory } from "./children.js";
import { program } from "./programs.js";

export const NAMESPACE = "trial";
const REQUESTS_IN_FLIGHT = 16;
const METHODS = { get: "GET", create: "POST", replace: "PUT", delete: "DELETE" } as const;

/** A kube-apiserver on loopback, and a kubectl that is configured for it alone. */
export class ApiServer {
  readonly #programs = { server: program("kube-apiserver"), kubectl: program("kubectl") };
  readonly #directory = scratchDirectory();
  readonly #env = { KUBECONFIG: this.#path("config"), KUBECACHEDIR: this.#path("cache"), KUBERC: "off" };
  readonly #token = randomUUID();
  readonly #agent = new Agent({ keepAlive: true, maxSockets: REQUESTS_IN_FLIGHT });
  #process: Child | undefined;
  #url = "";

  /** Starts the server, in place of a running one, and resolves once it is ready. */
  async start(etcdUrls: readonly string[], flags: readonly string[]): Promise<void> {
    await this.stop();
    const [port] = await freePorts(1);
    const url = (this.#url = `https://127.0.0.1:${port}`);
    this.#writeCredentials(url);
    this.#process = new Child(this.#programs.server, [
      `--etcd-servers=${etcdUrls.join(",")}`,
      "--bind-address=127.0.0.1",
      "--advertise-address=127.0.0.1",
      `--secure-port=${port}`,
      "--endpoint-reconciler-type=none",
      `--cert-dir=${this.#path("certs")}`,
      `--token-auth-file=${this.#path("tokens.csv")}`,
      // With RBAC the server exits unless it can create its default roles within 30 seconds, which a busy machine may
      // miss.
      "--authorization-mode=AlwaysAllow",
      "--anonymous-auth=false",
      `--service-account-issuer=${url}`,
      `--service-account-key-file=${this.#path("accounts.key")}`,
      `--service-account-signing-key-file=${this.#path("accounts.key")}`,
      "--service-cluster-ip-range=10.0.0.0/24",
      ...flags,
    ]);
    await this.ready();
  }

  async ready(): Promise<void> {
    await this.#process?.until("kube-apiserver is ready", () => this.#send("GET", "/readyz"));
  }

  async stop(): Promise<void> {
    await this.#process?.kill();
    this.#agent.destroy();
  }

  /** Runs kubectl with `input` as JSON on its standard input, and returns its output. */
  kubectl(args: readonly string[], input?: object): Promise<string> {
    return run(this.#programs.kubectl, args, { env: this.#env, ...(input && { input: JSON.stringify(input) }) });
  }

  /** Starts a kubectl that keeps running, such as a watch. */
  spawnKubectl(args: readonly string[]): Child {
    return new Child(this.#programs.kubectl, args, { env: this.#env });
  }

  /** Starts a kube-scheduler that opens no port. */
  spawnScheduler(): Child {
    const flags = [`--kubeconfig=${this.#env.KUBECONFIG}`, "--leader-elect=false", "--secure-port=0"];
    return new Child(program("kube-scheduler"), flags);
  }

  /**
   * Sends one request to a path of the API, and returns the parsed response. An error names its reason as kubectl does.
   */
  async raw<T>(verb: keyof typeof METHODS, path: string, body?: object): Promise<T> {
    return JSON.parse(await this.#send(METHODS[verb], path, body)) as T;
  }

  /** Creates many objects concurrently. */
  async createAll(path: string, objects: readonly object[]): Promise<void> {
    await Promise.all(objects.map((object) => this.raw("create", path, object)));
  }

  /** This bypasses kubectl, which limits its rate of requests, and takes a tenth of a second of CPU time to start. */
  async #send(method: string, path: string, body?: object): Promise<string> {
    const ca = readFileSync(this.#path("certs/apiserver.crt"));
    const headers = { authorization: `Bearer ${this.#token}`, "content-type": "application/json" };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const sent = request(this.#url + path, { method, ca, agent: this.#agent, headers }, resolve);
      sent.on("error", reject).end(JSON.stringify(body));
    });
    const answer = await text(response);
    if (response.statusCode === (method === "POST" ? 201 : 200)) return answer;
    const reason = /"reason": ?"(\w+)"/.exec(answer)?.[1];
    throw new Error(`${method} ${path}: status ${response.statusCode} (${reason}): ${answer}`);
  }

  #path(name: string): string {
    return join(this.#directory, name);
  }

  #writeCredentials(server: string): void {
    const token = this.#token;
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(this.#path("accounts.key"), privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(this.#path("tokens.csv"), `${token},admin,1,system:masters\n`);
    const config = {
      apiVersion: "v1",
      kind: "Config",
      "current-context": "trial",
      users: [{ name: "admin", user: { token } }],
      clusters: [{ name: "trial", cluster: { server, "certificate-authority": this.#path("certs/apiserver.crt") } }],
      contexts: [{ name: "trial", context: { cluster: "trial", user: "admin", namespace: NAMESPACE } }],
    };
    writeFileSync(this.#path("config"), JSON.stringify(config));
  }
}
