// How the visualizer's animated view draws and narrates a sharded store. There, one server holds the shard map, and
// each other server stands for a whole shard group.

import type { ShardFigures } from "../../../../sim/internal.js";
import { MAP_SERVER } from "../../sharded-plan.js";
import type { Run } from "../run.js";
import type { ServerState } from "../state.js";
import { set, write } from "./svg.js";

/** The texts of a server's figure: one inside the circle, and two lines above it. */
interface GroupFigure {
  readonly root: SVGGElement;
  readonly term: SVGTextElement;
  readonly role: SVGTextElement;
  readonly detail: SVGTextElement;
}

/** The number of characters that fit above a shard group on a phone. */
const MOST_CHARACTERS = 16;

/** Draws a server as the shard map or as a shard group, with the shard's state and the keys that it holds. */
export function showGroup(figure: GroupFigure, server: number, { isUp, shard, store }: ServerState, run: Run): void {
  const isMap = server === MAP_SERVER;
  const kind = !isUp ? "down" : isMap ? "map" : (shard?.state ?? "empty");
  const heading = !isUp ? "down" : shard === null ? "no shard" : isMap ? shard.state : `shard ${shard.state}`;
  const keys = [...(isMap ? [] : store)].map(([key, { value }]) => `${run.text(key)}=${value}`);
  const detail = !isUp || shard === null ? "" : [`epoch ${shard.epoch}`, ...keys].join(", ");
  const what = isMap ? "map" : "group";
  set(figure.root, {
    class: `server group ${kind}`,
    "aria-label": [`S${server}`, what, heading, detail].filter(Boolean).join(", "),
  });
  write(figure.term, what);
  write(figure.role, heading);
  write(figure.detail, detail.length > MOST_CHARACTERS ? `${detail.slice(0, MOST_CHARACTERS - 1)}…` : detail);
}

/** Describes a change of the shard's state on a server. Returns null if the shard has not changed. */
export function shardSentence(server: number, shard: ShardFigures | undefined): string | null {
  if (shard === undefined) return null;
  const sentences: Readonly<Record<string, string>> = {
    arriving: `S${server} receives the shard in parts.`,
    serving: `S${server} has the whole shard, and serves it at epoch ${shard.epoch}.`,
    frozen: `S${server} freezes the shard: it takes no more writes.`,
    gone: `S${server} drops its copy of the shard, and keeps its sessions.`,
  };
  return sentences[shard.state] ?? `The map publishes ${shard.state} at epoch ${shard.epoch}.`;
}
