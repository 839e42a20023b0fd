// Drives a stock Firefox over WebDriver BiDi. Playwright's own support for that protocol sends commands that Firefox
// ESR does not know, and the smoke test needs only a few.

/// <reference lib="dom" />
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

import { onTestFinished } from "vitest";

const PROGRAM = process.env["FIREFOX"] ?? "/usr/bin/firefox-esr";

/** Firefox's own services must reach nothing. Without DNS and without a proxy, they have no address to connect to. */
const PREFERENCES = `
user_pref("network.dns.disabled", true);
user_pref("network.trr.mode", 5);
user_pref("network.proxy.type", 0);
`;

/** Starts Firefox until the test finishes, and returns its WebDriver BiDi address on loopback. */
async function launch(folder: string): Promise<string> {
  if (!existsSync(PROGRAM)) throw new Error("this test needs Firefox: apt-get install firefox-esr, or set FIREFOX");
  writeFileSync(join(folder, "user.js"), PREFERENCES);
  const args = ["--headless", "--no-remote", "--profile", folder, "--remote-debugging-port=0"];
  const env = { PATH: process.env["PATH"], HOME: folder };
  const child = spawn(PROGRAM, args, { env, stdio: ["ignore", "ignore", "pipe"] });
  const closed = once(child, "close");
  onTestFinished(async () => {
    child.kill();
    child.stderr.resume();
    await closed;
  });
  for await (const line of createInterface(child.stderr)) {
    const [, address] = /^WebDriver BiDi listening on (\S+)/.exec(line) ?? [];
    if (address !== undefined) return address;
  }
  throw new Error("Firefox has exited before it listened");
}

/** The fields of BiDi's replies that are used here. Each command has only some of them. */
interface Reply {
  readonly type: "success" | "error";
  readonly error: string;
  readonly message: string;
  readonly result: {
    readonly context: string;
    readonly result: { readonly value: unknown };
    readonly exceptionDetails?: { readonly text: string };
    readonly nodes: readonly { readonly sharedId: string }[];
  };
}

/** A tab of a headless Firefox. */
export class Firefox {
  /** The uncaught errors of the page, and those that it has written to the console. */
  readonly errors: string[] = [];
  readonly #socket: WebSocket;
  readonly #pending = new Map<number, (reply: Reply) => void>();
  #context = "";

  private constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.addEventListener("message", ({ data }) => {
      const message = JSON.parse(data);
      if (message.params?.level === "error") this.errors.push(message.params.text);
      this.#pending.get(message.id)?.(message);
    });
  }

  /** Opens a page from a file. */
  static async open(html: string, hash: string): Promise<Firefox> {
    const folder = mkdtempSync(join(tmpdir(), "kvraft-firefox-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = join(folder, "page.html");
    writeFileSync(file, html);

    const socket = new WebSocket(`${await launch(folder)}/session`);
    await once(socket, "open");
    const tab = new Firefox(socket);
    await tab.#send("session.new", { capabilities: {} });
    await tab.#send("session.subscribe", { events: ["log.entryAdded"] });
    const { context } = await tab.#send("browsingContext.create", { type: "tab" });
    tab.#context = context;
    await tab.#send("browsingContext.navigate", { context, url: pathToFileURL(file).href + hash, wait: "complete" });
    return tab;
  }

  async reload(): Promise<void> {
    await this.#send("browsingContext.reload", { context: this.#context, wait: "complete" });
  }

  /** Returns the value of an expression in the page, which must be a primitive. */
  async evaluate(expression: string): Promise<unknown> {
    const target = { context: this.#context };
    const { result, exceptionDetails } = await this.#send("script.evaluate", {
      expression,
      target,
      awaitPromise: true,
    });
    if (exceptionDetails !== undefined) throw new Error(exceptionDetails.text);
    return result.value;
  }

  /** Clicks with the mouse on the middle of the first element that matches an XPath expression. */
  async click(path: string): Promise<void> {
    const context = this.#context;
    const { nodes } = await this.#send("browsingContext.locateNodes", {
      context,
      locator: { type: "xpath", value: path },
    });
    if (nodes.length === 0) throw new Error(`nothing matches ${path}`);
    const actions = [
      { type: "pointerMove", x: 0, y: 0, origin: { type: "element", element: { sharedId: nodes[0]!.sharedId } } },
      { type: "pointerDown", button: 0 },
      { type: "pointerUp", button: 0 },
    ];
    await this.#send("input.performActions", { context, actions: [{ type: "pointer", id: "mouse", actions }] });
  }

  async #send(method: string, params: object): Promise<Reply["result"]> {
    const id = this.#pending.size;
    const reply = await new Promise<Reply>((resolve) => {
      this.#pending.set(id, resolve);
      this.#socket.send(JSON.stringify({ id, method, params }));
    });
    if (reply.type === "error") throw new Error(`${method}: ${reply.error}: ${reply.message}`);
    return reply.result;
  }
}
