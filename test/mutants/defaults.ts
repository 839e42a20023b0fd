import type { Mutant } from "./mutant.js";

const SESSIONS = "service/server/sessions.ts";

const SETTINGS = "server/config/settings.ts";

const secrets = ["test/security/secrets.test.ts"];
const files = ["test/security/files.test.ts"];
const terminal = ["test/security/terminal.test.ts"];
const pages = ["test/security/web-pages.test.ts"];
const native = ["test/security/native-code.test.ts"];
const sessions = ["test/security/sessions.test.ts"];

/** Bugs in the protections that are on by default. */
export const defaultMutants: readonly Mutant[] = [
  {
    name: "session-without-its-token",
    bug: "a client can write in the session of another one, whose number it can guess",
    edits: [
      [
        SESSIONS,
        "if (session === undefined || (token !== null && session.token !== token)) return undefined;",
        "if (session === undefined) return undefined;",
      ],
    ],
    scripts: sessions,
    note: "the clients of the simulations do not pose as others",
  },
  {
    name: "token-from-the-seed",
    bug: "one output of a client's random generator reveals its session tokens",
    edits: [
      [
        "service/entries.ts",
        "randomBytes(runtime, TOKEN_BYTES)",
        "randomBytes({ ...runtime, randomBytes: undefined as never }, TOKEN_BYTES)",
      ],
    ],
    scripts: sessions,
    note: "in a simulation tokens do come from the seed",
  },
  {
    name: "secret-shown-in-an-error",
    bug: "a secret in the wrong setting appears in an error, and thus in a log",
    edits: [[SETTINGS, "secretFile: setting(hidden(nonEmpty)", "secretFile: setting(nonEmpty"]],
    scripts: secrets,
  },
  {
    name: "secret-among-the-flags",
    bug: "the command line takes a secret as a flag, which every user of the machine can read",
    edits: [["tools/cli/command.ts", "for (const secret of secrets) refuseFlag(secret, texts);", ""]],
    scripts: secrets,
  },
  {
    name: "data-open-to-others",
    bug: "every user of the machine can read the data if an earlier version created the directory",
    edits: [["storage/node-disk.ts", "return isPrivate ? restrictToOwner(path) : undefined;", "return;"]],
    scripts: files,
  },
  {
    name: "orders-to-the-terminal",
    bug: "a stored value can inject escape sequences into the reader's terminal",
    edits: [["tools/cli/visible.ts", "return text.replace(", 'if (text !== "") return text;\n  return text.replace(']],
    scripts: terminal,
  },
  {
    name: "foreign-host-answered",
    bug: "a page of another site reads a local node's status through DNS rebinding",
    edits: [["server/monitoring/http.ts", "if (!isLocal && PROBE_PATHS.includes(path))", "if (isLocal)"]],
    scripts: pages,
  },
  {
    name: "native-code-loaded",
    bug: "msgpackr's native code parses messages from unauthenticated peers",
    edits: [["runtime/codec.ts", 'RESET_BUFFER_MODE } from "msgpackr/pack";', 'RESET_BUFFER_MODE } from "msgpackr";']],
    scripts: native,
  },
];
