import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import type { Lock } from "../../kvraft/index.js";
import { Supervisor } from "../../tools/cli/cluster/supervisor.js";
import { runUnder, Signals } from "../../tools/cli/keys/locked-command.js";
import { isWindows, needs, pretendPlatform } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

function run(command: readonly string[], signal = new AbortController().signal): Promise<number> {
  const signals = new Signals();
  onTestFinished(() => signals.close());
  return runUnder({ token: 7, signal } as Lock, command, 60_000, signals, () => {});
}

test("a script in a folder with spaces runs under a lock; on Windows it is a .cmd file", async () => {
  const script = join(scratch(), "nightly job");
  if (isWindows) {
    writeFileSync(`${script}.cmd`, "@exit /b %KVRAFT_TOKEN%\r\n");
  } else {
    writeFileSync(script, "#!/bin/sh\nexit $KVRAFT_TOKEN\n", { mode: 0o755 });
  }
  expect(await run([script])).toBe(7);
});

test("on Windows a lost lock terminates the command's whole process tree", async () => {
  needs("shell");
  const folder = scratch();
  // Without a slash in it, this path is a name that is looked up in PATH.
  const taskkill = join(folder, "C:\\Windows\\System32\\taskkill.exe");
  writeFileSync(taskkill, `#!/bin/sh\necho "$@" > "${folder}/args"; kill -9 $2\n`, { mode: 0o755 });
  vi.stubEnv("PATH", `${folder}${delimiter}${process.env["PATH"]}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  pretendPlatform("win32");
  expect(await run(["sleep", "100"], AbortSignal.abort(new Error("lost")))).toBe(137);
  expect(readFileSync(join(folder, "args"), "utf8")).toMatch(/^\/pid \d+ \/t \/f\n$/);
});

test("on Windows a node is stopped through its IPC channel, and it starts even if its log cannot be opened", async () => {
  const folder = scratch();
  const stopped = join(folder, "stopped");
  const script = 'process.on("disconnect", () => fs.writeFileSync(process.argv[1], "")); process.send({})';
  const supervisor = await new Promise<Supervisor>((resolve) => {
    const started: Supervisor = new Supervisor({
      command: [process.execPath, "-e", script, stopped],
      logFile: join(folder, "missing", "node.log"),
      finalCodes: [2],
      onReady: () => resolve(started),
      onExit: () => {},
    });
    onTestFinished(() => started.kill());
    started.start();
  });
  pretendPlatform("win32");
  await supervisor.stop(60_000);
  expect(existsSync(stopped)).toBe(true);
});
