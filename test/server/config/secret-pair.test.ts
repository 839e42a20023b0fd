import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { startNode } from "../../../server/index.js";
import { addresses, scratch } from "../../harness/process/nodes.js";
import { LogBook } from "../../transport/world.js";

test("a secret file that holds a pair of secrets causes a warning, which does not show them", async () => {
  const secretFile = join(scratch(), "secret");
  writeFileSync(
    secretFile,
    JSON.stringify({ peer: "the secret of the nodes", client: "the secret of clients" }, null, 2),
  );
  const logger = new LogBook();
  const nodes = await addresses(1);
  await (await startNode({ nodes, myid: 1, enableDataPersistence: false, secretFile, logger })).close();
  expect(logger.lines).toContainEqual(expect.stringMatching(/^warn.*write the pair as "secret" in the configuration/));
  expect(logger.lines.join()).not.toContain("the secret of");
});
