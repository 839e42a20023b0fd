import { errorOf } from "../../../runtime/index.js";
import type { Part } from "../test.js";
import { LAB_SIZES, type Subject } from "../subjects.js";

/** The file lacks a function that the tests call. Code `NO_SUBJECT`. */
export class SubjectError extends errorOf("NO_SUBJECT") {}

const NEEDED = { raft: ["makeRaft"], store: ["startKVServer", "makeClerk"] } as const;

/** What a student's file exports, for the suites. @throws SubjectError */
export function subjectOf(exports: Readonly<Record<string, unknown>>, file: string, part: Part): Subject {
  const names = part.startsWith("2") ? NEEDED.raft : NEEDED.store;
  const missing = names.filter((name) => typeof exports[name] !== "function");
  if (missing.length > 0) {
    const found = Object.keys(exports).join(", ") || "nothing";
    throw new SubjectError(
      `${file} must export the function ${missing.join(" and ")} for ${part}; it exports ${found}`,
    );
  }
  const { makeRaft, startKVServer, makeClerk } = exports as unknown as Subject & { makeRaft: Subject["make"] };
  return { name: file, isRaft: true, fillsHoles: false, sizes: LAB_SIZES, make: makeRaft, startKVServer, makeClerk };
}
