// @module-tag slow

import { expect, test } from "vitest";

import { withNodes } from "../harness/sim/node-story.js";

test("only operators can change the members, and the log records each attempt", () => {
  const lines: string[] = [];
  const note = (details: object, message: string): void => {
    if ("audit" in details && "user" in details && details.user !== "" && !message.startsWith("log in")) {
      lines.push(`${String(details.user)}: ${message}`);
    }
  };
  const logger = { debug: note, info: note, warn: note, error: note };
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { users } = cluster.connect();
      await cluster.leader("users");
      const web = cluster.connect({ secret: (await users.set("web", { write: [""] })) as string });
      const ada = cluster.connect({ secret: (await users.set("ada", { role: "operator" })) as string });
      await expect(web.members.remove(3)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
      // Even a dry run makes the leader connect to the given address.
      await expect(web.members.add(cluster.addressOf(4), { dryRun: true })).rejects.toMatchObject({
        code: "NOT_PERMITTED",
      });
      await expect(ada.members.remove(4)).rejects.toMatchObject({ code: "NO_SUCH_MEMBER" });
      expect(await ada.members.remove(3, { wait: false })).toMatchObject({ generation: 1, isNew: true });
      expect(lines).toEqual([
        "web: denied: remove node 3",
        'web: denied: add node 4 at "s3:7000" (dry run)',
        "ada: remove node 4: NO_SUCH_MEMBER",
        "ada: remove node 3",
      ]);
    },
    { spares: 1, settings: { logger } },
  );
});
