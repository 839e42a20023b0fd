// Follows a program's recipe in docs/use/etcd.md. Only the addresses and the password differ from the page, and
// the command gets a node's configuration, as the page advises for one's own machines.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { readText } from "../../harness/documents.js";
import { program, run, scratchDirectory } from "./harness.js";
import { blocksOf, pathWithNpx } from "./pages.js";
import type { TlsPasswordCluster } from "./secured.js";

export interface Recipe {
  /** The program must run in this directory, which has `ca.pem`. */
  readonly cwd: string;
  readonly settings: string;
}

/** Adds the user with the command under `heading`, and fills in the section's block of settings in `language`. */
export async function followRecipe(cluster: TlsPasswordCluster, heading: string, language: string): Promise<Recipe> {
  const page = readText("docs/use/etcd.md");
  const cwd = scratchDirectory();
  writeFileSync(join(cwd, "ca.pem"), cluster.authority.certificate);

  const addUser = blocksOf(page, heading, "bash")[0].replace(/\n$/, ' --config "$CONFIG"');
  await run(program("bash"), ["-c", addUser], { cwd, env: { PATH: pathWithNpx(), CONFIG: cluster.configOf(1) } });
  const password = readFileSync(join(cwd, `${heading.toLowerCase()}.secret`), "utf8").trim();

  const settings = blocksOf(page, heading, language)[0]
    .replace(/10\.0\.0\.(\d):2379/g, (_, id) => new URL(cluster.urlOf(Number(id))).host)
    .replace("its secret", () => password);
  return { cwd, settings };
}
