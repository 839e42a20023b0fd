/** @deprecated Use `StoredState.head`, which Raft fills with `[term, votedFor]`. */
export interface HardState {
  readonly term: number;
  readonly votedFor: number | null;
}
