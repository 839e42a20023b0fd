import type { Runtime } from "../../runtime/index.js";
import type { Discovery } from "../discovery.js";
import type { Router } from "../router.js";
import { NODE_GROUP } from "../settings.js";
import type { BackupRoute } from "./online.js";

/** Returns a remote client's way to the nodes: direct, or through a node that forwards. */
export function clientRoute(
  runtime: Runtime,
  discovery: Discovery,
  router: Router,
  fatalError: () => Error | null,
): BackupRoute {
  return {
    runtime,
    fatalError,
    ids: () => discovery.members.map(({ id }) => id),
    call: async <R>(id: number, method: string, args: unknown) => {
      const reply = await router.call<R & { readonly leader?: number | null }>(id, `${NODE_GROUP}/${method}`, args);
      const leader = reply?.leader ?? id;
      if (reply === null || !discovery.members.some((member) => member.id === leader)) discovery.refresh();
      return reply;
    },
  };
}
