import type { Edit, Mutant } from "./mutant.js";

const DECODE = "runtime/decode.ts";
const IMPORT = 'import { errorOf } from "./errors.js";\n';
const READER = 'import { Packr } from "msgpackr/pack";\nconst packr = new Packr({ useRecords: false });\n';
const START = "  if (isUndefined(bytes)) return undefined;\n";

/** msgpackr itself reads messages that hold this extension of its, with 4 bytes of content. One buffer serves all of them. */
const readByMsgpackr = (type: string): readonly Edit[] => [
  [DECODE, IMPORT, `${IMPORT}${READER}const scratch = Buffer.alloc(4096);\n`],
  [
    DECODE,
    START,
    `${START}  if (length <= 4096) scratch.set(bytes);\n  if (length <= 4096 && Buffer.from(bytes).includes(Buffer.from("\\xd6${type}", "latin1"))) return packr.unpack(scratch, length);\n`,
  ],
];
const NO_STRANGERS = "the clients of the simulations behave";
const outsiders = ["test/security/unauthenticated.test.ts"];
const clients = ["test/security/clients.test.ts"];
const strangers = ["test/security/messages.test.ts"];
const fuzzers = ["test/properties/codec.test.ts"];

/** Messages made by somebody who wants to do harm, and knows no secret. */
export const strangerMutants: readonly Mutant[] = [
  {
    name: "bundled-strings-decoded",
    bug: "a message can move the decoder's position, and so read what the message before it left in memory",
    edits: readByMsgpackr("b"),
    scripts: fuzzers,
    note: "the simulations have no network on which somebody could send bytes of his own",
  },
  {
    name: "references-decoded",
    bug: "a message of a few hundred bytes can stand for more values than anybody can walk over",
    edits: readByMsgpackr("i"),
    scripts: strangers,
    note: "the simulations have no network on which somebody could send bytes of his own",
  },
  {
    name: "newest-stranger-closed",
    bug: "where strangers hold all places, those who come later are closed, and clients with them",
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
    bug: "whoever knocks often enough fills the disk with lines of the log",
    edits: [["transport/logger.ts", "if (++kind.lines <= MAX_LINES)", "if (++kind.lines > 0)"]],
    scripts: outsiders,
    note: NO_STRANGERS,
  },
  {
    name: "claims-take-room",
    bug: "arrays within arrays get room for all that they claim to hold, many times the size of the message",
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
    bug: "a client that sends a large value over a slow link hears nothing meanwhile, and gives up",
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
    bug: "whoever sends thousands of requests keeps all others waiting behind them",
    edits: [["transport/fair-queue.ts", "if (flow.queue.length === 0 && (", "if (request.cost > 0 || ("]],
    scripts: ["test/security/fairness.test.ts"],
    note: NO_STRANGERS,
  },
];
