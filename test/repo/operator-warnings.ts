// The warnings of nodes and commands, for warnings.test.ts: by file, a quotation from the call, and why going on is
// right.

const REFUSED = "The call or connection has been refused, and its client knows.";
const ONLY_WAITS = "Calls only wait, within their timeouts.";
const REPAIRED = "It reports a repair that has succeeded.";
const RESCUE = "This is a rescue, and the source may hold the last copy.";
const OLD_DATA = "It is about old data, which must open.";
const PASSES_ON = "It passes on a warning of the library.";
const MILLISECONDS = "The number has its documented unit, and a timeout that is too short fails loudly.";
const STILL_TRYING = "The command goes on trying, and has reported no success.";

export const OF_NODES_AND_COMMANDS: Record<string, Record<string, string>> = {
  "etcd/front.ts": { "refuses all calls": REFUSED },
  "etcd/wire/connection.ts": { MALFORMED: REFUSED },
  "etcd/wire/connections.ts": { "was refused": REFUSED },
  "etcd/wire/exchange.ts": { "ended an etcd call": REFUSED },
  "etcd/wire/listener.ts": { "handshake on the etcd port failed": REFUSED },
  "etcd/wire/router.ts": { "too many open": REFUSED },
  "transport/connection.ts": { "the connection was lost": "Its calls are retried." },
  "transport/server.ts": {
    "handshake failed": REFUSED,
    "too many connections": REFUSED,
    "was refused": REFUSED,
    "closed for an error": REFUSED,
  },

  "server/node/assembly.ts": {
    "maxConnections is lowered": "Connections beyond the lower limit are refused.",
    "no reply yet": ONLY_WAITS,
    ", reason)": "The node has been removed, and closes.",
    "enableDataPersistence is off": "The operator has asked for a node without a disk.",
  },
  "server/node/files/gone-files.ts": { "the files are back": "The node has checked that they are its own, unchanged." },
  "server/node/ports/past-credentials.ts": { "the disk is full": "The node must start, so that keys can be deleted." },
  "server/node/audit/audit-log.ts": { "denied:": REFUSED },
  "server/client/split-warning.ts": { "{}, message": PASSES_ON },
  "server/config/credential-files.ts": { "keeping the old one": "The old credentials admit no new party." },
  "server/connect.ts": {
    "no reply yet": ONLY_WAITS,
    "restored from a backup": "The signals of those locks and leases have aborted.",
  },
  "server/node/group/history.ts": { EVICTED: "A reader that needs those revisions fails with COMPACTED." },
  "server/node/group/integrity.ts": { "agrees with the majority": REPAIRED },
  "server/node/group/rebuilder.ts": { "has copied the state": REPAIRED },
  "server/node/group/scrubber.ts": { "are replaced": REPAIRED },
  "server/node/group/step-down.ts": { "transfer failed": "An election follows instead." },
  "server/node/group/storage.ts": { recovered: "The start has dropped only writes that were never acknowledged." },
  "server/node/joining/joining.ts": { "identity.founders": "The stored members count, and the setting changes none." },
  "server/node/monitoring/slowness-watch.ts": { "${text}; ${advice}": "Slow is not wrong." },
  "server/embedded/open-store.ts": { "dir: dataDir": PASSES_ON },
  "server/node/files/repair.ts": {
    OUTDATED_WARNING: "The node serves nothing from those files, and keeps them.",
    "has replaced this node": REPAIRED,
  },
  "server/node/space/node-space.ts": {
    "was not compacted": "The log has every write, so the next start is only slower.",
  },
  "server/node/peers/await-name.ts": { "to resolve": "The node has not begun to serve." },
  "server/node/peers/loopback-name.ts": { "${warning}": "To its peers, the node is only down." },
  "server/node/shards/node-mover.ts": {
    "is abandoned": "An operator has ordered that.",
    "has returned": "The group has been frozen, and serves no key.",
  },
  "server/node/space/keeper.ts": { "replacing the logs": "A snapshot holds all that its log did." },
  "server/node/space/kept-files.ts": {
    "are deleted": "Those files are only evidence, and their replacement is verified.",
  },
  "server/node/start.ts": {
    "chmod 600": "Volumes of containers often fix the mode, and a refusal would not take back a read.",
    "the secret looks like": "The text is a valid secret, and the users' secrets derive from it.",
    "warning.message": "The operator has chosen that address without TLS, as behind a proxy or on a private network.",
  },
  "server/node/users/node-credentials.ts": {
    "may not work": "Each peer checks the certificate itself, and refuses a bad one.",
    "{}, warning": "A certificate that has expired is refused, so this only gives notice.",
  },
  "server/node/users/rotation.ts": { "removed too early": "Those users are refused until the secret is back." },

  "tools/cli/backup/backup.ts": {
    keepsForeign: "The backup is complete, and no file was removed that could be the last good one.",
    etcdHoldsOnly: "The operator has asked for that format.",
    "outside, loss": RESCUE,
    MAY_LACK_WRITES: RESCUE,
  },
  "tools/cli/backup/restore.ts": { replayWarning: OLD_DATA },
  "tools/cli/cluster/copy.ts": {
    MAY_LACK_WRITES: "The source stays as it is.",
    replayWarning: OLD_DATA,
    "outside, loss": RESCUE,
    "serves only": "The other groups are copied, and stay on disk.",
    "${what}; ${remedy}": "Those users are refused until the secret is there.",
    heading: "etcd's users are refused until they have been added.",
  },
  "tools/cli/cluster/serve.ts": {
    "outside, message": "The start is failing, and this names a likely cause.",
    "{ variable }": "The variable stands for no missing setting, or is etcd's, so it may be another program's.",
  },
  "tools/cli/cluster/user.ts": {
    "give the new secret": "A program with the old secret is refused.",
    "is ignored, because another flag": "The user gets every right that was named.",
    "printed instead": "The user exists by then, and its secret would be lost otherwise.",
    "has lost the": "The user has fewer rights, as the operator has asked.",
    OPEN_DEFAULT_NOTICE: "The operator has chosen those rights, or only the nodes' own secret has them.",
  },
  "tools/cli/command.ts": { bareNumber: MILLISECONDS },
  "tools/cli/export/export.ts": {
    "import will refuse": "The export is complete, and only the user can rename the key.",
  },
  "tools/cli/keys/list-start.ts": { "--json": "The key may be right, and only have been deleted since the last page." },
  "tools/cli/lab-grade.ts": {
    "is ignored": "A stray file is no hand-in, and must not stop the grading of the others.",
  },
  "tools/cli/main.ts": { "warning.message": PASSES_ON },
  "tools/cli/options.ts": { bareNumber: MILLISECONDS },
  "tools/cli/outside.ts": { "lines were dropped": "A stalled reader of the log must not stop the node." },
  "tools/cli/shards/abandon.ts": {
    "still trying": STILL_TRYING,
    "must be switched off": "No program can know that, and the operator has ordered it.",
  },
  "tools/cli/shards/change.ts": { "still trying": STILL_TRYING },
  "tools/cli/survey/reading.ts": { "this user may read": "The user gets what it may read, and nothing changes." },
  "tools/cli/trailing-command.ts": { "goes to kvraft": "The flag is one of kvraft's, and has its effect there." },
  "tools/cli/value.ts": { "looks like UTF-16": "The bytes are stored as they are." },
};
