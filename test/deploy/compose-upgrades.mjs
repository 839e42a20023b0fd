// Runs the manual's upgrade procedure for Compose as printed. The nodes are real, and docker is a model in which a
// service keeps its image until a command says `--build`.
import assert from "node:assert/strict";

import { Containers, printedUnder, runScript } from "./images.mjs";

/** `nodes` run the old release. `start(index, variables)` starts a node again, and replaces it in `nodes`. */
export async function upgradesOnCompose(nodes, start) {
  const containers = new Containers(nodes, start);
  const { functions, variables: hold } = printedUnder("Upgrade on Compose");
  const upgrade = "roll";
  const [rollback] = printedUnder("Roll back on Compose").scripts;

  const paste = (script, tarball, settings) =>
    runScript(functions + script, "docker", (line) => {
      const [, asked, command] = /^compose exec kvraft-(\d) (.*)$/.exec(line) ?? [];
      if (command !== undefined) {
        assert.deepEqual([...containers.down], [], "the loop waits forever");
        return containers.exec(asked - 1, command);
      }
      const [, build, id] = /^compose up --detach --wait( --build)? kvraft-(\d)$/.exec(line) ?? [];
      assert.ok(id, `the model lacks: docker ${line}`);
      return containers.recreate([id - 1], build ? tarball : containers.images[id - 1], settings);
    });

  assert.equal(await paste(upgrade, "bad", hold), 1);
  assert.deepEqual(containers.images, ["bad", "old", "old"]);
  assert.equal(await paste(rollback, "old", hold), 0);
  await containers.serve("old");

  // A release may also fail after all nodes have run it. Only the hold then leaves a way back.
  assert.equal(await paste(upgrade, "new", hold), 0);
  await containers.serve("new");
  await containers.crash(1);
  assert.equal(await paste(rollback.replace("kvraft-1", "kvraft-2"), "old", hold), 0);
  await containers.serve("old");

  assert.equal(await paste(upgrade, "new", hold), 0);
  assert.equal(await paste(upgrade, "new", {}), 0);
  await containers.versionRises();
  await containers.serve("new");
}
