// Labels for a Raft term or a Paxos ballot in the visualizer's animated view.

import type { Plan } from "../../../sweep/index.js";
import { termNumber } from "../format.js";

/** Returns the engine's word for a period of leadership. */
const termWord = (plan: Plan): string => (plan.engine === "paxos" ? "ballot" : "term");

/** Formats a term or ballot in full, such as "term 3". */
export const termText = (plan: Plan, term: number): string => `${termWord(plan)} ${termNumber(term)}`;

/** Formats a term or ballot in short, such as "t3". */
export const shortTermText = (plan: Plan, term: number): string => termWord(plan).charAt(0) + termNumber(term);
