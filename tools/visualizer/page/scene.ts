// The types that the visualizer's timeline view passes to its drawing functions.

import type { Chain } from "./causal.js";
import type { SwimLanes } from "./timeline/lanes.js";
import type { Message, Operation, Run } from "./run.js";
import type { States } from "./state.js";
import type { Theme } from "./theme.js";
import type { Viewport } from "./timeline/viewport.js";
import type { Visible } from "./timeline/visible.js";

/** A run with the indexes that are derived from it. */
export interface Loaded {
  readonly run: Run;
  readonly states: States;
  readonly visible: Visible;
}

/** The message or operation that the user has selected, and its events. */
export type Selection = { readonly events: readonly number[] } & (
  | { readonly type: "message"; readonly message: Message }
  | { readonly type: "operation"; readonly operation: Operation; readonly chain: Chain }
);

/** The inputs for drawing the timeline. */
export interface Scene {
  readonly loaded: Loaded;
  readonly theme: Theme;
  readonly viewport: Viewport;
  readonly lanes: SwimLanes;
  /** The event at the cursor. The view shows the state after it. */
  readonly cursor: number;
  readonly selection: Selection | null;
  /** The events that match the search. */
  readonly matches: readonly number[];
  /** The run's caption when it is shown beside another run. Otherwise it is empty. */
  readonly caption: string;
  /** The first event in which the fork differs from the original. */
  readonly divergence: number | null;
}
