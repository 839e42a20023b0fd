import { onTestFinished } from "vitest";

import { connect, type KvClient } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";

export const SECRET = "the secret of the nodes";
export const LIMIT = { timeoutMs: 5000 };
/**
 * In real time any write may be resent, which sets `maybeApplied`. test/server/simulated/client/denials.test.ts checks
 * that field.
 */
export const DENIED = { code: "NOT_PERMITTED" };

/** Creates a user who may read and write only "a/", unless `also` says otherwise. */
export async function scene(
  ...also: string[]
): Promise<{ nodes: TestNodes; owner: KvClient; user: KvClient; secret: string }> {
  const nodes = await TestNodes.start(3, { secret: SECRET });
  const owner = connect({ nodes: nodes.addresses, secret: SECRET });
  const rights = ["a/", ...also];
  const secret = (await owner.users.set("web", { read: rights, write: rights })) as string;
  const user = connect({ nodes: nodes.addresses, secret });
  onTestFinished(async () => void (await Promise.all([owner.close(), user.close()])));
  return { nodes, owner, user, secret };
}

/** Resolves to the first item, or to the error. */
export const first = async (items: AsyncIterable<unknown>): Promise<unknown> => {
  for await (const item of items) return item;
  return undefined;
};
