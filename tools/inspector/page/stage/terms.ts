import type { Plan } from "../../../sweep/index.js";
import { termNumber } from "../format.js";

/** How each engine calls the time of one leader. */
export const termWord = (plan: Plan): string => (plan.engine === "paxos" ? "ballot" : "term");

/** "term 3" */
export const termText = (plan: Plan, term: number): string => `${termWord(plan)} ${termNumber(term)}`;

/** "t3" */
export const termSign = (plan: Plan, term: number): string => termWord(plan).charAt(0) + termNumber(term);
