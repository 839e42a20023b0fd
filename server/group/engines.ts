import { makePaxos, upgradeVotes } from "../../paxos/internal.js";
import { makeRaft } from "../../raft/internal.js";
import type { MakeLog } from "../../service/internal.js";
import type { Describer, StoredState } from "../../storage/index.js";
import type { EngineName } from "../config/settings.js";

/** A consensus algorithm as a node sees it: how to run it, and how to read what it has stored. */
export interface Engine {
  readonly make: MakeLog;
  /** Puts the engine's stored state into words. Its `head` gets the hard state, such as Raft's term and vote. */
  readonly describer: Describer;
  /**
   * Converts state stored by version 0.1 to the current format. That version named servers by their index in the list
   * `ids`.
   */
  readonly upgrade: (old: StoredState, ids: readonly number[]) => StoredState;
}

/** The consensus algorithms, by the value of the `engine` setting. */
export const engines = {
  raft: {
    make: makeRaft,
    upgrade: ({ head, snapshot, rows }, ids) => {
      const [term, vote] = (head ?? [0, null]) as [number, number | null];
      return { head: [term, vote === null ? null : (ids[vote] as number)], snapshot, rows };
    },
    describer: {
      engine: "raft",
      term: "term",
      head: ([term, vote]) => `term ${String(term)}, ${vote === null ? "no vote" : `vote for server ${String(vote)}`}`,
    },
  },
  paxos: {
    make: makePaxos,
    upgrade: upgradeVotes,
    describer: {
      engine: "paxos",
      term: "ballot",
      head: ([ballot, , chosen]) => `promised ballot ${String(ballot)}, chosen up to ${String(chosen)} at least`,
    },
  },
} satisfies Readonly<Record<EngineName, Engine>>;
