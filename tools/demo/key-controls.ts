// The keyboard commands with which the user of the demo crashes, isolates and heals the simulated servers.

import { leaderOf } from "../visualizer/index.js";
import type { ServerView, ClusterAction } from "../sweep/index.js";
import { USER_KEY } from "./event-log.js";

/** The actions that the user can take on the cluster, by key. */
export const KEY_ACTIONS = {
  c: "crash the leader",
  x: "cut off the leader",
  h: "heal everything",
  w: "write",
} as const;
export type KeyAction = keyof typeof KEY_ACTIONS;

/** Key presses take effect at multiples of this simulated time. */
export const STEP_MS = 20;

/** A key and the simulated moment at which it was pressed. */
export interface KeyPress {
  readonly key: KeyAction;
  readonly atMs: number;
}

export const isKeyAction = (key: string): key is KeyAction => Object.hasOwn(KEY_ACTIONS, key);

/**
 * Maps keys to actions on the running simulation. A key's effect depends only on the simulated state, so the same keys
 * at the same simulated moments make the same run.
 */
export class KeyControls {
  /** The key presses that had an effect, in order. */
  readonly pressed: KeyPress[] = [];
  /** Applies an action to the simulated cluster. The run sets it when it starts. */
  act: (action: ClusterAction) => void = () => {};
  #writes = 0;

  press({ key, atMs }: KeyPress, servers: readonly ServerView[]): void {
    const actions = this.#actionsOf(key, servers);
    if (actions.length === 0) return;
    this.pressed.push({ key, atMs });
    for (const action of actions) this.act(action);
  }

  #actionsOf(key: KeyAction, servers: readonly ServerView[]): ClusterAction[] {
    const all = [...servers.keys()];
    if (key === "w") {
      return [{ type: "operation", client: 0, kind: "put", key: USER_KEY, value: `write ${++this.#writes}` }];
    }
    if (key === "h") {
      // A crashed server has no log in its view.
      const down = all.filter((server) => servers[server]?.log === null);
      const links = all.flatMap((from) =>
        all.filter((to) => !servers[from]?.reaches[to]).map((to) => [from, to] as const),
      );
      return [
        ...down.map((server) => ({ type: "restart", server }) as const),
        ...(links.length === 0 ? [] : [{ type: "heal", links } as const]),
      ];
    }
    const leader = leaderOf(servers)?.id;
    if (leader === undefined) return [];
    if (key === "c") return [{ type: "crash", server: leader, power: true }];
    const others = all.filter((server) => server !== leader);
    // A cluster of one server has no links to cut.
    if (others.length === 0) return [];
    return [{ type: "cut", links: others.flatMap((other) => [[leader, other] as const, [other, leader] as const]) }];
  }
}

/** Formats key presses as the argument of `--keys`, such as "c12.34,h14.00". */
export function formatKeys(pressed: readonly KeyPress[]): string {
  return pressed.map(({ key, atMs }) => `${key}${(atMs / 1000).toFixed(2)}`).join();
}
