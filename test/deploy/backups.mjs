// Runs the command of a scheduled backup, in a directory that already holds as many backups as it keeps.
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";

import { run } from "./processes.mjs";

/** The absolute paths in `args` are taken below `root`. `directory` is the one that the job may write to. */
export async function backsUp({ args, env, root, directory }) {
  const command = ["kvraft", ...args.map((arg) => arg.replace(/^\//, `${root}/`))];
  const keep = Number(args[args.indexOf("--keep") + 1]);
  const old = Array.from({ length: keep }, (_, i) => `kvraft-000${100 + i}-20260101T000000Z.backup`);
  const files = () => readdirSync(root + directory).sort();
  mkdirSync(root + directory, { recursive: true });
  // Only backups of the same cluster replace each other.
  await run(command, env);
  const first = join(root, directory, files()[0]);
  for (const name of old) copyFileSync(first, join(root, directory, name));
  rmSync(first);

  await assert.rejects(run(command, { ...env, KVRAFT_CLUSTER_ID: "another" }), /REFUSED/);
  assert.deepEqual(files(), old);
  await run(command, env);
  assert.deepEqual(files().slice(0, -1), old.slice(1));
  await run(["kvraft", "inspect", join(root, directory, files().at(-1))]);
}
