import { makePaxos, upgradeVotes } from "../../../paxos/internal.js";
import { makeRaft } from "../../../raft/internal.js";
import type { MakeLog } from "../../../service/internal.js";
import type { Describer, StoredState } from "../../../storage/index.js";
import type { EngineName } from "../../config/settings.js";

/** A consensus algorithm as a node sees it: how to run it, and how to read what it has stored. */
export interface Engine {
  readonly make: MakeLog;
  /** Puts the engine's stored state into words. Its `hardState` gets the hard state, such as Raft's term and vote. */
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
    upgrade: ({ hardState, snapshot, entries }, ids) => {
      const [term, vote] = (hardState ?? [0, null]) as [number, number | null];
      return { hardState: [term, vote === null ? null : (ids[vote] as number)], snapshot, entries };
    },
    describer: {
      engine: "raft",
      term: "term",
      hardState: ([term, vote]) =>
        `term ${String(term)}, ${vote === null ? "no vote" : `vote for server ${String(vote)}`}`,
    },
  },
  paxos: {
    make: makePaxos,
    upgrade: upgradeVotes,
    describer: {
      engine: "paxos",
      term: "ballot",
      hardState: ([ballot, , chosen]) => `promised ballot ${String(ballot)}, chosen up to ${String(chosen)} at least`,
    },
  },
} satisfies Readonly<Record<EngineName, Engine>>;
