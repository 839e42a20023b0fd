// Runs the guide's examples as they are printed.
import { fork } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { onTestFinished } from "vitest";

const guide = readFileSync("node_modules/kvraft/docs/use/adapters.md", "utf8");

export function blockUnder(heading) {
  const section = guide.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`));
  return /^```js\n([^]*?)^```$/m.exec(section)[1];
}

export function temporaryDataDir() {
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true, maxRetries: 5 }));
  return dataDir;
}

/** Starts a program of apps/, with `example` in the place of its marker, on the shared store in `dataDir`. */
export async function startApp(app, example, dataDir) {
  const file = `apps/${randomUUID()}.mjs`;
  const frame = readFileSync(`apps/${app}.mjs`, "utf8");
  writeFileSync(file, frame.split("// The guide's example goes here.").join(example));
  onTestFinished(() => rmSync(file));

  // No library may report to its makers, whatever the environment says.
  const env = {
    DATA_DIR: dataDir,
    COOKIE_SECRET: "32 characters or more, for the cookies",
    BETTER_AUTH_TELEMETRY: "0",
  };
  const child = fork(file, { env: { ...process.env, ...env }, execArgv: [] });
  const exited = once(child, "exit");
  const kill = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  onTestFinished(kill);

  const failed = exited.then(([code]) => Promise.reject(new Error(`${file} has exited with code ${code}`)));
  const [port] = await Promise.race([once(child, "message"), failed]);
  const call = (path, headers = {}) => fetch(`http://127.0.0.1:${port}${path}`, { headers, redirect: "manual" });
  return { call, kill, child };
}

export const twice = (start) => Promise.all([start(), start()]);

/** Makes `count` calls at once, which alternate between the two processes. */
export function inParallel(processes, count, call) {
  return Promise.all(Array.from({ length: count }, (_, index) => call(processes[index % 2], index)));
}

export const cookieOf = (response) => response.headers.getSetCookie()[0]?.split(";")[0];
