// The machines 10.0.0.1 to 10.0.0.4 of the operator's manual. Each is a folder with two ports on loopback, and bash
// runs a page's commands there. Only addresses and paths are replaced.

import assert from "node:assert/strict";
import { cpSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";

import { onTestFinished } from "vitest";

import { connect } from "../../server/index.js";
import { Child, freePorts } from "../../tools/launcher/index.js";
import { blocksOf, readText } from "../harness/documents.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { scriptFor } from "../harness/process/processes.js";
import { until } from "../harness/waiting.js";

const IDS = [1, 2, 3, 4];
const WAIT_MS = 60_000;

/** A block of commands, and the output that the page shows below it, if any. */
export interface Step {
  readonly commands: string;
  readonly output?: string | undefined;
}

export interface Section {
  readonly text: string;
  readonly steps: Step[];
  readonly configuration: string | undefined;
}

/** Returns the sections of a page in docs/operate that have commands, by heading. */
export function sectionsOf(page: string): Record<string, Section> {
  const sections: Record<string, Section> = {};
  for (const text of readText(`docs/operate/${page}`).split(/^#+ /m)) {
    const blocks = blocksOf(text);
    const steps = blocks.flatMap(({ language, code }, i) => {
      const output = blocks[i + 1]?.language === "text" ? blocks[i + 1].code : undefined;
      return language === "bash" ? [{ commands: code, output }] : [];
    });
    const configuration = blocks.find(({ language }) => language === "jsonc")?.code;
    if (steps.length > 0) sections[text.split("\n")[0]] = { text, steps, configuration };
  }
  return sections;
}

/** Masks what differs between two runs or releases. */
function stablePartOf(output: string): string {
  return output
    .replace(/ +/g, " ")
    .replace(/\b[\da-f]{64}\b/g, "SHA")
    .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z(, .* ago)?/g, "TIME")
    .replace(/[\d.]+ (Ki)?B\b/g, "SIZE")
    .replace(/(?<=written by kvraft )\S+/g, "RELEASE")
    .replace(/(?<=continue above )\d+/g, "REVISION")
    .replace(/(?<=voter up )(kv|-) \d+/g, "LEADS LAG")
    .trim();
}

export class Machines {
  readonly #root = realpathSync(scratch());
  readonly #ports: number[];
  readonly #nodes = new Map<number, Child>();

  static async create(): Promise<Machines> {
    needs("shell");
    return new Machines(await freePorts(2 * IDS.length));
  }

  private constructor(ports: number[]) {
    this.#ports = ports;
    for (const id of IDS) mkdirSync(this.pathOn(id));
    writeFileSync(join(this.#root, "npx"), `#!/bin/sh\n${scriptFor('"$@"')}\n`, { mode: 0o755 });
  }

  /** Returns the real place of a path. A machine's folder is both its root and its working directory. */
  pathOn(id: number, path = ""): string {
    return join(this.#root, `machine-${id}`, path);
  }

  /** Saves a printed configuration as the machine's nodeID.json, with the machine's own `myid`. */
  configure(id: number, configuration: string): void {
    const own = configuration.replace(/"myid": \d/, `"myid": ${id}`);
    writeFileSync(this.pathOn(id, `node${id}.json`), this.#localized(id, own));
  }

  /** Copies a path of the first machine to a machine. */
  copy(path: string, id: number, target = path): void {
    cpSync(this.pathOn(1, path), this.pathOn(id, target), { recursive: true });
  }

  /** Starts commands on a machine, under the usual umask. The shell exits at the first command that fails. */
  type(id: number, commands: string): Child {
    const child = new Child("bash", ["-ec", `umask 022\n${this.#localized(id, commands)}`], {
      cwd: this.pathOn(id),
      env: { PATH: this.#root + delimiter + process.env["PATH"] },
      hasGroup: true,
    });
    onTestFinished(async () => void (await child.kill()));
    return child;
  }

  /** Runs a step on the first machine, compares its output with the page's, and returns that output. */
  async run({ commands, output }: Step): Promise<string> {
    const child = this.type(1, commands);
    assert.equal(await child.ended, 0, `${commands}\n${child.tail}`);
    this.#compare(child.stdout, output);
    return child.stdout;
  }

  /** Runs a step that starts the machine's node, and resolves once the node listens. */
  async serve(id: number, { commands, output }: Step): Promise<void> {
    // The node replaces the shell, so that `stop` returns the node's own exit code.
    const node = this.type(id, `exec ${commands}`);
    this.#nodes.set(id, node);
    await until(WAIT_MS, `node ${id} listens`, () => node.stdout.endsWith("\n") || !node.isRunning);
    assert.ok(node.isRunning, node.tail);
    this.#compare(node.stdout, output);
  }

  /** Sends the machine's node a signal, by default that of Ctrl-C, and returns its exit code. */
  stop(id: number, signal: NodeJS.Signals = "SIGINT"): Promise<number | string> {
    return this.nodeOn(id).kill(signal);
  }

  nodeOn(id: number): Child {
    return this.#nodes.get(id)!;
  }

  /**
   * Waits until the running nodes serve, and can spare `spare` voters. The printed commands have the default timeout,
   * which an election on a busy machine can exceed.
   */
  async untilWell(spare: number): Promise<void> {
    const running = IDS.filter((id) => this.#nodes.get(id)?.isRunning);
    const nodes = running.map((id) => `${id}=${this.#addressOf(id)}`).join(",");
    const secret = readFileSync(this.pathOn(1, "etc/kvraft/secret"), "utf8").trim();
    await using client = connect(nodes, { secret, connectTimeoutMs: WAIT_MS });
    await client.clerk.get("greeting", { timeoutMs: WAIT_MS });
    await until(WAIT_MS, `${spare} more voters may fail`, async () => {
      // The call fails if no node answers within a second.
      const overview = await client.members.list().catch(() => undefined);
      return overview?.failuresTolerated === spare;
    });
  }

  #addressOf(id: number): string {
    return `127.0.0.1:${this.#ports[id - 1]}`;
  }

  #localized(id: number, text: string): string {
    const local = text
      .replace(/10\.0\.0\.(\d):7001/g, (_, host) => this.#addressOf(Number(host)))
      .replace(/"10\.0\.0\.(\d)", "port": 7001/g, (_, host) => `"127.0.0.1", "port": ${this.#ports[host - 1]}`)
      .replace(/(?<="httpPort": |127\.0\.0\.1:)8001\b/, String(this.#ports[IDS.length + id - 1]))
      .replace(/\/(etc|var\/lib)\/kvraft/g, "./$1/kvraft");
    assert.ok(!local.includes("10.0.0."), `an address was not replaced in: ${local}`);
    return local;
  }

  #compare(actual: string, printed: string | undefined): void {
    if (printed === undefined) return;
    const local = this.#localized(1, printed).replaceAll("/root/", `${this.pathOn(1)}/`);
    assert.equal(stablePartOf(actual), stablePartOf(local));
  }
}
