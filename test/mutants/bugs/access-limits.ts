import type { Mutant } from "../mutant.js";

/** Bugs in the limits on what a stranger or a client can use up. */
export const accessLimitMutants: readonly Mutant[] = [
  {
    name: "bundled-strings-decoded",
    bug: "a message can move the decoder's position, and so read what the message before it left in memory",
    edits: [
      [
        "runtime/encoding/decode.ts",
        'import { errorWithCode } from "../errors.js";\n',
        'import { errorWithCode } from "../errors.js";\nimport { Packr } from "msgpackr/pack";\nconst packr = new Packr({ useRecords: false });\nconst scratch = Buffer.alloc(4096);\n',
      ],
      [
        "runtime/encoding/decode.ts",
        "  if (isUndefined(bytes)) return undefined;\n",
        '  if (isUndefined(bytes)) return undefined;\n  if (length <= 4096) scratch.set(bytes);\n  if (length <= 4096 && Buffer.from(bytes).includes(Buffer.from("\\xd6b", "latin1"))) return packr.unpack(scratch, length);\n',
      ],
    ],
    scripts: ["test/properties/codec.test.ts"],
  },
  {
    name: "references-decoded",
    bug: "a message of a few hundred bytes can expand to more values than a node can traverse",
    edits: [
      [
        "runtime/encoding/decode.ts",
        'import { errorWithCode } from "../errors.js";\n',
        'import { errorWithCode } from "../errors.js";\nimport { Packr } from "msgpackr/pack";\nconst packr = new Packr({ useRecords: false });\nconst scratch = Buffer.alloc(4096);\n',
      ],
      [
        "runtime/encoding/decode.ts",
        "  if (isUndefined(bytes)) return undefined;\n",
        '  if (isUndefined(bytes)) return undefined;\n  if (length <= 4096) scratch.set(bytes);\n  if (length <= 4096 && Buffer.from(bytes).includes(Buffer.from("\\xd6i", "latin1"))) return packr.unpack(scratch, length);\n',
      ],
    ],
    scripts: ["test/security/messages.test.ts"],
  },
  {
    name: "survey-cursor-trusted",
    bug: "a survey begins at the caller's cursor, even if that lies before the prefix",
    edits: [["kvraft/server/survey-pages.ts", "cursor > start ? cursor : start", "cursor || start"]],
    scripts: ["test/kvraft/server/survey.test.ts"],
  },
  {
    name: "foreign-empty-leases-listed",
    bug: "a user learns the ids of other users' empty leases, and can then revoke them",
    edits: [["kvraft/server/survey-pages.ts", ' && (prefix === "" || isOwnedByCaller(lease))', ""]],
    scripts: ["test/tools/cli/survey-commands.test.ts"],
  },
  {
    name: "newest-stranger-closed",
    bug: "if unauthenticated peers hold all handshake slots, new connections are closed, including those of clients",
    edits: [
      [
        "transport/limits/handshake-limiter.ts",
        "    this.closeOldest();\n    return true;",
        "    socket.destroy();\n    return true;",
      ],
    ],
    scripts: ["test/security/unauthenticated.test.ts"],
  },
  {
    name: "every-line-logged",
    bug: "repeated connection attempts fill the disk with log lines",
    edits: [["transport/logger.ts", "if (kind.lines <= MAX_LINES)", "if (kind.lines > 0)"]],
    scripts: ["test/security/unauthenticated.test.ts"],
  },
  {
    name: "claims-take-room",
    bug: "nested arrays are allocated at their declared length, many times the size of the message",
    edits: [["runtime/encoding/decode.ts", "  claim(length);\n", ""]],
    scripts: ["test/security/clients.test.ts"],
  },
  {
    name: "memory-without-end",
    bug: "clients can fill a node's memory with frames that they never finish",
    edits: [["transport/server.ts", "while (memory.bytes > memory.maxBytes) {", "while (memory.bytes > Infinity) {"]],
    scripts: ["test/security/clients.test.ts"],
  },
  {
    name: "no-reserve",
    bug: "a user that fills the sessions, watches or calls of a node locks the other users out",
    edits: [["runtime/scheduling/shares.ts", "const RESERVE_FRACTION = 1 / 4;", "const RESERVE_FRACTION = 0;"]],
    scripts: ["test/runtime/shares.test.ts", "test/security/shares.test.ts"],
  },
  {
    name: "stuck-frame-stays",
    bug: "a client may keep most of a large frame in a node's memory for as long as it likes",
    edits: [["transport/framing/slow-frames.ts", "    return isStuck;\n", "    return false;\n"]],
    scripts: ["test/security/clients.test.ts"],
  },
  {
    name: "silent-to-slow-senders",
    bug: "a client that sends a large value over a slow link receives nothing meanwhile, and times out",
    edits: [
      [
        "transport/framing/channel.ts",
        "} else if (this.#decoder.pendingBytes > 0) {",
        "} else if (this.#decoder.pendingBytes < 0) {",
      ],
    ],
    scripts: ["test/security/clients.test.ts"],
  },
  {
    name: "heavy-client-first",
    bug: "a client that sends thousands of requests starves all others",
    edits: [["transport/limits/fair-queue.ts", "if (flow.queue.length === 0 && (", "if (request.cost > 0 || ("]],
    scripts: ["test/security/fairness.test.ts"],
  },
];
