// Keeps the fields that the result of `inspect` (recovery/inspect.ts) had in release 0.1.0, so that programs which read
// them still work.

import type { StoredState } from "./types.js";

/** The fields that an inspection had in 0.1.0 (format 1). */
export interface DeprecatedInspection {
  /** @deprecated Use `engine`. This is "journal" for Paxos, although both engines store a log. */
  readonly holds: "log" | "journal";
  /** @deprecated Use `state`. This is null unless the directory holds usable Paxos data. */
  readonly journal: {
    readonly promised: number;
    readonly snapshotIndex: number;
    readonly chosen: number;
    readonly votes: readonly [first: number, last: number] | null;
  } | null;
  readonly state: {
    /** @deprecated Use `head`. For Paxos, `term` is the promised ballot. */
    readonly hardState: { readonly term: number; readonly votedFor: number | null };
  } | null;
}

/** Adds the deprecated fields to an inspection. `stored` is what opening the directory would load. */
export function withDeprecatedFields<T extends { readonly engine: string | null; readonly state: object | null }>(
  inspection: T,
  stored: StoredState | undefined,
): T & DeprecatedInspection {
  const isPaxos = inspection.engine === "paxos";
  const [term = 0, votedFor = null, chosen = 0] = (stored?.head ?? []).map((field) =>
    typeof field === "number" ? field : undefined,
  );
  const snapshotIndex = stored?.snapshot?.index ?? 0;
  const rows = stored?.rows ?? [];
  const first = rows.findIndex((row) => row !== undefined);
  const votes = first < 0 ? null : ([snapshotIndex + 1 + first, snapshotIndex + rows.length] as const);
  const journal = { promised: term, snapshotIndex, chosen: Math.max(chosen, snapshotIndex), votes };
  return {
    ...inspection,
    holds: isPaxos ? "journal" : "log",
    journal: isPaxos && stored !== undefined ? journal : null,
    state: inspection.state && { ...inspection.state, hardState: { term, votedFor: isPaxos ? null : votedFor } },
  };
}
