import { COMPACTION_RULES } from "./compaction.js";
import { ELECTION_RULES } from "./elections.js";
import { FOLLOWER_RULES } from "./follower-log.js";
import { INSTALL_RULES } from "./install-snapshot.js";
import { LEADER_RULES } from "./leader-log.js";
import { PERSISTENCE_RULES } from "./persistence.js";
import { ruleTests } from "./rule.js";
import { SEND_SNAPSHOT_RULES } from "./send-snapshot.js";
import { VOTE_RULES } from "./votes.js";

/**
 * The lab tester's tests of single Raft rules, by part, in the order in which they run. rule.ts describes how they
 * work.
 */
export const RULE_TESTS = {
  "2A": ruleTests("2A", "elections", [...VOTE_RULES, ...ELECTION_RULES]),
  "2B": ruleTests("2B", "log", [...FOLLOWER_RULES, ...LEADER_RULES]),
  "2C": ruleTests("2C", "log", PERSISTENCE_RULES),
  "2D": [
    ...ruleTests("2D", "log", COMPACTION_RULES),
    ...ruleTests("2D", "snapshots", [...INSTALL_RULES, ...SEND_SNAPSHOT_RULES]),
  ],
} as const;
