// What the models of Compose and Kubernetes share: the manual's scripts, and containers whose image can change.
// An image is "old", "new" or "bad". The first two run a real node, and a bad one does not start.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

import { eventually, run } from "./processes.mjs";

const OLD_VERSION = 6;
/** These variables make a node stand in for a release that supports only an older cluster version. */
export const OLD_RELEASE = { KVRAFT_MAX_CLUSTER_VERSION: `${OLD_VERSION}` };

const manual = readFileSync(new URL("../../docs/operate/deploy.md", import.meta.url), "utf8");

/** Returns the scripts of a section, the shell functions that they define, and the variable that its text names. */
export function printedUnder(heading) {
  const section = manual.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`));
  const [, variable, value] = /`(KVRAFT_\w+): "(\S+)"`/.exec(section) ?? [];
  return {
    scripts: Array.from(section.matchAll(/^```bash\n([^]*?)^```$/gm), ([, block]) => block),
    functions: section.match(/^\w+\(\) {\n[^]*?^}\n/gm)?.join(""),
    variables: variable && { [variable]: value },
  };
}

/** Runs a script without its sleeps, and returns its exit code. A call of `tool` succeeds if `model` returns true. */
export async function runScript(script, tool, model) {
  const relay = `${tool}() { echo "$*"; read -r code; return "$code"; }; sleep() { :; }`;
  const shell = spawn("bash", ["-c", `${relay}\n${script}`], { stdio: ["pipe", "pipe", "inherit"], timeout: 300_000 });
  const exited = once(shell, "exit");
  try {
    for await (const line of createInterface(shell.stdout)) shell.stdin.write((await model(line)) ? "0\n" : "1\n");
    return (await exited)[0];
  } finally {
    shell.kill();
  }
}

/** The containers of a cluster that begins on the old image. */
export class Containers {
  #nodes;
  #start;
  /** The indexes of the containers whose node is not running. */
  down = new Set();

  /** `start(index, variables)` starts a node again, and replaces it in `nodes`. */
  constructor(nodes, start) {
    this.#nodes = nodes;
    this.#start = start;
    this.images = nodes.map(() => "old");
  }

  get running() {
    return [...this.#nodes.keys()].filter((index) => !this.down.has(index));
  }

  async crash(index) {
    await this.#nodes[index].stop();
    this.down.add(index);
  }

  /** Recreates containers, and returns whether they become ready. Throws if that would cost the majority. */
  async recreate(indexes, image, variables) {
    for (const index of indexes) {
      assert.ok(this.down.size === 0 || this.down.has(index), `container ${index} is stopped while another is down`);
    }
    if (image === "old") assert.equal(await this.#version(), OLD_VERSION, "the old release cannot read the log");
    for (const index of indexes) {
      await this.crash(index);
      this.images[index] = image;
    }
    if (image === "bad") return false;
    for (const index of indexes) await this.#start(index, image === "old" ? OLD_RELEASE : variables);
    for (const index of indexes) {
      await this.#nodes[index].passes("/readyz");
      this.down.delete(index);
    }
    return true;
  }

  /** Runs a command in a container, and returns whether it succeeds. */
  async exec(index, command) {
    if (this.down.has(index)) return false;
    return run(command.split(" "), this.#nodes[index].env).then(
      () => true,
      () => false,
    );
  }

  /** Checks that all containers run `image`, and have the key that check.mjs has written at the start. */
  async serve(image) {
    assert.deepEqual([[...new Set(this.images)], [...this.down]], [[image], []]);
    for (const { env } of this.#nodes) {
      assert.match(await run(["kvraft", "get", "greeting", "--timeout", "60s"], env), /hello/);
    }
  }

  versionRises() {
    return eventually("the cluster version rises", async () => (await this.#version()) > OLD_VERSION);
  }

  async #version() {
    const statuses = this.running.map(async (index) => (await this.#nodes[index].get("/status")).json());
    return Math.max(...(await Promise.all(statuses)).map(({ clusterVersion }) => clusterVersion));
  }
}
