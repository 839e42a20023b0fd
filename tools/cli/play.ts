// `kvraft play`, which serves the visualizer (tools/visualizer) on loopback, or writes it as one HTML file. The page
// runs a simulated cluster in the browser. A lesson is a scripted run with explanations.

import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { basename } from "node:path";

import type { Command } from "commander";

import { lessonNames, readLesson, reportLesson, stageHtml, writeText, type StageContent } from "../visualizer/index.js";
import { InvalidArgumentError, nonEmpty, setting, integer, boolean } from "../../runtime/index.js";
import { ListenError } from "../../transport/index.js";
import { addCommand, readFlags } from "./command.js";
import { Exit, type Outside } from "./outside.js";
import { onStop } from "./signals.js";

const HOST = "127.0.0.1";
/** The default port, after MIT's course number. A fixed port keeps links to a moment of a run valid across restarts. */
const PORT = 6824;
const MAX_PORT = 65_535;

const playFlags = {
  check: setting(boolean, false, "", "run a lesson without a browser; print its events and pauses"),
  port: setting(integer(0, MAX_PORT), undefined, "<port>", `local port (default: ${PORT}, or a free one)`),
  noOpen: setting(boolean, false, "", "print the URL without opening a browser"),
  out: setting(nonEmpty, undefined, "<file>", "write a self-contained HTML file instead of serving the page"),
};

/** Adds `kvraft play`, which shows a simulated cluster in the browser. */
export function playCommand(program: Command, outside: Outside): void {
  const footer = `
A lesson is one of ${lessonsInOrder().join(", ")};
or a file of your own.

Examples:
  kvraft play
  kvraft play figure-8
  kvraft play --out index.html`;
  addCommand(program, outside, { name: "play", flags: playFlags, footer }, async (texts, [lesson]) => {
    const { check, noOpen, out, port } = readFlags(playFlags, texts);
    const isJson = texts["json"] !== undefined;
    if (check) {
      if (lesson === undefined) {
        throw new InvalidArgumentError("--check needs a lesson: kvraft play my-lesson.json --check");
      }
      const { text, problem } = await reportLesson(readLesson(lesson));
      if (!isJson) outside.out(text);
      if (problem !== null) throw problem;
      if (isJson) outside.out(`${JSON.stringify({ ok: true })}\n`);
      return Exit.ok;
    }
    const page = stageHtml(contentOf(lesson));
    if (out !== undefined) {
      writeText(out, page);
      outside.out(isJson ? `${JSON.stringify({ file: out })}\n` : `Open ${out} in a browser.\n`);
      return Exit.ok;
    }
    const server = await servePage(page, port);
    const url = `http://${HOST}:${(server.address() as AddressInfo).port}/`;
    outside.out(isJson ? `${JSON.stringify({ url })}\n` : `Watch the cluster at ${url}  (Ctrl-C to stop)\n`);
    if (!noOpen) void openBrowser(url);
    await new Promise<void>((resolve) => onStop(() => resolve()));
    server.closeAllConnections();
    server.close();
    return Exit.ok;
  });
}

/** The order in which to take the lessons; others come after them. */
const COURSE = [
  "first-election",
  "split-vote",
  "write",
  "cut-off-leader",
  "figure-8",
  "snapshot",
  "lost-reply",
  "moving-shard",
];

function lessonsInOrder(): string[] {
  const names = lessonNames();
  return [...COURSE.filter((name) => names.includes(name)), ...names.filter((name) => !COURSE.includes(name))];
}

/** Returns the built-in lessons plus the requested one, which may be a file. */
export function contentOf(requested?: string): StageContent {
  const lessons = Object.fromEntries(lessonsInOrder().map((name) => [name, readLesson(name)]));
  if (requested === undefined) return { lessons };
  const first = requested in lessons ? requested : basename(requested).replace(/\.json$/, "");
  return { lessons: { ...lessons, [first]: readLesson(requested) }, first };
}

/** Serves one page at "/". If `port` is omitted and the default port is in use, it picks a free one. */
export async function servePage(page: string, port?: number): Promise<Server> {
  const server = createServer((request, response) => {
    const isPage = request.method === "GET" && request.url === "/";
    response.writeHead(isPage ? 200 : 404, { "content-type": "text/html; charset=utf-8", "cache-control": "no-store" });
    response.end(isPage ? page : "");
  });
  const listen = (on: number): Promise<void> =>
    new Promise((resolve, reject) => {
      server.once("error", (error) => reject(new ListenError(HOST, on, error)));
      server.listen(on, HOST, () => resolve());
    });
  await listen(port ?? PORT).catch((error: unknown) => (port === undefined ? listen(0) : Promise.reject(error)));
  return server;
}

/** Opens the URL in a browser if there is one. Failures are ignored, because the URL has been printed. */
async function openBrowser(url: string): Promise<void> {
  const { default: open } = await import("open");
  await open(url).catch(() => {});
}
