/**
 * The mutants of the reference solution that pass all rule tests, by the reason why they may. mutate.ts verifies the
 * list.
 */
export const SURVIVORS: Readonly<Record<string, readonly string[]>> = {
  "Equivalent: the value is never used, or a later check has the same effect": [
    "termAt: 1 → 0 in -1",
    "appendEntries: 1 → 0 in reject(1)",
    "appendEntries: 0 → 1 in conflictIndex: 0",
    "appendEntries: prevLogIndex > lastIndex() → false",
    "start: 1 → 0 in -1",
  ],
  "Equivalent: a server loses its leadership only with its term, and a term has one leader": [
    'stillLeads: role === "leader" && currentTerm === requestTerm → currentTerm === requestTerm',
    'followLeader: role === "candidate" → true',
  ],
  "Equivalent: replicate() and its callers both check the role": [
    'replicate: role !== "leader" || isKilled → isKilled',
    'sendSoon: role === "leader" → true',
  ],
  "Allowed: a killed server finishes one more step, and then falls silent": [
    "startElection: reply === null || isKilled → reply === null",
    'replicate: role !== "leader" || isKilled → false',
    'replicate: role !== "leader" || isKilled → role !== "leader"',
    "stillLeads: isKilled → false",
    "stillLeads: false → true in return false;",
  ],
  "Allowed: a server starts an election as soon as it starts": ["constructor: without resetTimer();"],
  "Allowed: a snapshot at the same index is saved again": ["snapshot: index > base → index >= base"],
  "Size: the labs have no cluster of one or two servers; minimal.test.ts runs those": [
    "startElection: others.length === 0 → false",
    "startElection: 0 → 1 in others.length === 0",
    "startElection: without becomeLeader();",
    "broadcast: others.length === 0 → false",
    "broadcast: 0 → 1 in others.length === 0",
    "broadcast: without commit(lastIndex());",
  ],
  "Timing: a timer fires one tick later, or a deposed leader's timer fires sooner": [
    "ticker: clock.now() >= heartbeatAt → clock.now() > heartbeatAt",
    "ticker: clock.now() >= electionAt → clock.now() > electionAt",
    "becomeLeader: without broadcast();",
    "broadcast: without resetTimer();",
  ],
  "Speed: entries or a retry wait for the next heartbeat": [
    "replicate: without void replicate(peer);",
    "start: without void sendSoon();",
    "sendSoon: isSendQueued → true",
    "sendSoon: without isSendQueued = false;",
    "sendSoon: false → true in isSendQueued = false",
    'sendSoon: role === "leader" → false',
    'sendSoon: role === "leader" → role !== "leader"',
    "sendSoon: without broadcast();",
  ],
  "Speed: more messages, because commands are not batched or a late refusal is followed": [
    "sendSoon: isSendQueued → false",
    "sendSoon: without isSendQueued = true;",
    "sendSoon: true → false in isSendQueued = true",
    "sendSoon: without await runtime.clock.sleep(1);",
    "sendSoon: 1 → 0 in runtime.clock.sleep(1)",
    "replicate: nextIndex[peer] === prevLogIndex + 1 → true",
  ],
  "Speed: a heartbeat at every tick, which the cluster tests' limit on RPCs refuses": [
    "ticker: clock.now() >= heartbeatAt → true",
    "broadcast: without heartbeatAt = runtime.clock.now() + HEARTBEAT_MS;",
    "broadcast: runtime.clock.now() + HEARTBEAT_MS → runtime.clock.now() - HEARTBEAT_MS",
  ],
  "Speed: a worse conflict hint, so the leader steps back too far or by single entries": [
    "appendEntries: lastIndex() + 1 → lastIndex()",
    "appendEntries: lastIndex() + 1 → lastIndex() - 1",
    "firstOfTerm: first > base + 1 && termAt(first - 1) === termAt(index) → first > base + 1",
    "firstOfTerm: first > base + 1 && termAt(first - 1) === termAt(index) → termAt(first - 1) === termAt(index)",
    "firstOfTerm: first > base + 1 → first >= base + 1",
    "firstOfTerm: base + 1 → base",
    "firstOfTerm: base + 1 → base - 1",
    "firstOfTerm: termAt(first - 1) === termAt(index) → termAt(first - 1) !== termAt(index)",
    "firstOfTerm: first - 1 → first",
    "firstOfTerm: first - 1 → first + 1",
  ],
  "Speed: a follower whose snapshot is ahead of nextIndex waits for the leader's next snapshot, as without any hints": [
    "appendEntries: prevLogIndex < base → false",
    "appendEntries: base + 1 → base",
    "appendEntries: base + 1 → base - 1",
  ],
};
