import { DEFAULT_RAFT } from "../../../tools/labs/shipped/log.js";
import { PAPER_RAFT } from "../../../tools/labs/shipped/paper-raft.js";
import type { Subject } from "../../../tools/labs/subject.js";
import type { Part } from "../../../tools/labs/test.js";

/**
 * Loads kvraft's solution of a lab, on Raft. Like a student's file, it may lack the functions of other labs, whose
 * modules would take longer to load than this lab takes to run.
 */
export async function loadSolution(part: Part): Promise<Subject> {
  if (part.startsWith("2")) return PAPER_RAFT as unknown as Subject;
  if (part.startsWith("3")) {
    const { storeOn } = await import("../../../tools/labs/shipped/store.js");
    return storeOn(DEFAULT_RAFT) as unknown as Subject;
  }
  return (await import("../../../tools/labs/subjects.js")).RAFT;
}
