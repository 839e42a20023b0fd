// The deprecated names of "kvraft/raft". The comment on each name gives its replacement.

export {
  /** @deprecated Use `Raft.start`, which creates the entry. */
  makeEntry,
} from "../consensus/index.js";

/** @deprecated Use `StoredState.head`, which Raft fills with `[term, votedFor]`. */
export interface HardState {
  readonly term: number;
  readonly votedFor: number | null;
}
