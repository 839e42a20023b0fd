import type { Edit, Mutant } from "./mutant.js";

const DECODE = "runtime/decode.ts";
const IMPORT = 'import { errorOf } from "./errors.js";\n';
const READER = 'import { Packr } from "msgpackr/pack";\nconst packr = new Packr({ useRecords: false });\n';
const START = "  if (isUndefined(bytes)) return undefined;\n";

/** Hands messages with this 4-byte extension to msgpackr's own decoder, which reuses one buffer for all of them. */
const readByMsgpackr = (type: string): readonly Edit[] => [
  [DECODE, IMPORT, `${IMPORT}${READER}const scratch = Buffer.alloc(4096);\n`],
  [
    DECODE,
    START,
    `${START}  if (length <= 4096) scratch.set(bytes);\n  if (length <= 4096 && Buffer.from(bytes).includes(Buffer.from("\\xd6${type}", "latin1"))) return packr.unpack(scratch, length);\n`,
  ],
];
const NO_STRANGERS = "the simulated clients are well-behaved";
const outsiders = ["test/security/unauthenticated.test.ts"];
const clients = ["test/security/clients.test.ts"];
const strangers = ["test/security/messages.test.ts"];
const fuzzers = ["test/properties/codec.test.ts"];

/** Bugs that an attacker without a secret can exploit. */
export const strangerMutants: readonly Mutant[] = [
  {
    name: "bundled-strings-decoded",
    bug: "a message can move the decoder's position, and so read what the message before it left in memory",
    edits: readByMsgpackr("b"),
    scripts: fuzzers,
    note: "the simulated network cannot carry arbitrary bytes",
  },
  {
    name: "references-decoded",
    bug: "a message of a few hundred bytes can expand to more values than a node can traverse",
    edits: readByMsgpackr("i"),
    scripts: strangers,
    note: "the simulated network cannot carry arbitrary bytes",
  },
  {
    name: "newest-stranger-closed",
    bug: "if unauthenticated peers hold all handshake slots, new connections are closed, including those of clients",
    edits: [
      [
        "transport/handshake-limiter.ts",
        "    this.closeOldest();\n    return true;",
        "    socket.destroy();\n    return true;",
      ],
    ],
    scripts: outsiders,
    note: NO_STRANGERS,
  },
  {
    name: "every-line-logged",
    bug: "repeated connection attempts fill the disk with log lines",
    edits: [["transport/logger.ts", "if (++kind.lines <= MAX_LINES)", "if (++kind.lines > 0)"]],
    scripts: outsiders,
    note: NO_STRANGERS,
  },
  {
    name: "claims-take-room",
    bug: "nested arrays are allocated at their declared length, many times the size of the message",
    edits: [[DECODE, "  claim(length);\n", ""]],
    scripts: clients,
    note: NO_STRANGERS,
  },
  {
    name: "memory-without-end",
    bug: "clients can fill a node's memory with frames that they never finish",
    edits: [["transport/server.ts", "while (memory.bytes > memory.maxBytes) {", "while (memory.bytes > Infinity) {"]],
    scripts: clients,
    note: NO_STRANGERS,
  },
  {
    name: "stuck-frame-stays",
    bug: "a client may keep most of a large frame in a node's memory for as long as it likes",
    edits: [["transport/slow-frames.ts", "    return isStuck;\n", "    return false;\n"]],
    scripts: clients,
    note: NO_STRANGERS,
  },
  {
    name: "silent-to-slow-senders",
    bug: "a client that sends a large value over a slow link receives nothing meanwhile, and times out",
    edits: [
      [
        "transport/channel.ts",
        "else if (this.#decoder.pendingBytes > 0) this.send(FrameKind.pong, 0, null, null);",
        "",
      ],
    ],
    scripts: clients,
    note: NO_STRANGERS,
  },
  {
    name: "heavy-client-first",
    bug: "a client that sends thousands of requests starves all others",
    edits: [["transport/fair-queue.ts", "if (flow.queue.length === 0 && (", "if (request.cost > 0 || ("]],
    scripts: ["test/security/fairness.test.ts"],
    note: NO_STRANGERS,
  },
];
