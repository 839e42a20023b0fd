import type { Mutant } from "../mutant.js";

const ACCEPTOR = "paxos/registers/acceptor.ts";
const ACCEPTORS = "paxos/registers/acceptors.ts";
const LOOK = "paxos/registers/look.ts";
const PROPOSER = "paxos/registers/proposer.ts";
const SERVICE = "paxos/registers/service.ts";
const STORE = "paxos/registers/acceptor-store.ts";
const KV = "paxos/registers/paxos-kv.ts";

const tutorial = ["test/paxos/tutorial.test.ts"];
const acceptors = ["test/paxos/proposer.test.ts"];
const stores = ["test/paxos/paxos-kv.test.ts"];

/** Single-decree Paxos. */
export const registerMutants: readonly Mutant[] = [
  {
    name: "vote-without-ballot-check",
    bug: "an acceptor votes whatever it has promised",
    edits: [[ACCEPTOR, "if (compareBallots(ballot, lastBallot) >= 0) {", "if (ballot !== lastBallot) {"]],
    scripts: tutorial,
    registers: 200,
  },
  {
    name: "promise-not-stored",
    bug: "a promise is in memory only",
    edits: [
      [
        STORE,
        'this.#installAndJournal(register, acceptor, { kind: "promise", ...register, ballot });',
        "this.#install(register, acceptor);",
      ],
    ],
    scripts: acceptors,
    registers: 200,
  },
  {
    name: "register-vote-not-stored",
    bug: "a vote is in memory only",
    edits: [
      [
        STORE,
        'this.#installAndJournal(register, acceptor, { kind: "vote", ...register, ballot, value, author });',
        "this.#install(register, acceptor);",
      ],
    ],
    scripts: acceptors,
    registers: 200,
  },
  {
    name: "lower-vote-adopted",
    bug: "a proposer adopts the vote with the lowest ballot from phase 1",
    edits: [
      [
        PROPOSER,
        "(a, b) => (compareBallots(b.votedBallot, a.votedBallot) > 0 ? b : a)",
        "(a, b) => (b.votedBallot.n > 0 && compareBallots(b.votedBallot, a.votedBallot) < 0 ? b : a)",
      ],
    ],
    scripts: tutorial,
    registers: 1000,
  },
  {
    name: "own-value-proposed-anyway",
    bug: "a writer proposes its own value, whatever phase 1 found",
    edits: [
      [
        PROPOSER,
        "this.#promised = { ballot, value: found && encodeValue(found.value), author: found && found.author };",
        "this.#promised = { ballot, value: null, author: null };",
      ],
      [PROPOSER, "= promises.found ?? (own as Own)", "= own ?? (promises.found as Own)"],
    ],
    scripts: tutorial,
    registers: 200,
  },
  {
    name: "quorum-of-a-minority",
    bug: "a quorum is one acceptor too few",
    edits: [
      [ACCEPTORS, "quorum = Math.floor(ends.length / 2) + 1)", "quorum = Math.floor(ends.length / 2))"],
      [ACCEPTORS, " || 2 * quorum <= ends.length)", ")"],
    ],
    scripts: tutorial,
    registers: 200,
  },
  {
    name: "answer-before-stored",
    bug: "an acceptor replies before its state is durable",
    edits: [[STORE, "    await this.#lastWrite;\n", ""]],
    scripts: acceptors,
    registers: 200,
  },
  {
    name: "ballot-promised-twice",
    bug: "a ballot is promised again, also to another proposer with the same id",
    edits: [
      [
        ACCEPTOR,
        "if (compareBallots(ballot, before.lastBallot) > 0)",
        "if (compareBallots(ballot, before.lastBallot) >= 0)",
      ],
      [PROPOSER, "compareBallots(ballot, lastBallot) > 0", "compareBallots(ballot, lastBallot) >= 0"],
    ],
    scripts: tutorial,
    registers: 500,
  },
  {
    name: "last-refusal-counts",
    bug: "the last ballot seen is returned instead of the highest",
    edits: [
      [
        PROPOSER,
        "const highest = highestBallot(replies.map(({ lastBallot }) => lastBallot));",
        "const highest = (replies.at(-1) ?? { lastBallot: ballot }).lastBallot;",
      ],
    ],
    scripts: acceptors,
    note: "costs rounds, and nothing else",
  },
  {
    name: "lost-reply-counts",
    bug: "a null from the network counts as a reply",
    edits: [[ACCEPTORS, "if (reply !== null) replies.push(reply);", "replies.push(reply as Reply);"]],
    scripts: acceptors,
    registers: 200,
  },
  {
    name: "vote-of-one-is-chosen",
    bug: "a read treats the vote of a single acceptor as the chosen value",
    edits: [[LOOK, "vote.isChosen || last.length >= quorum", "vote.isChosen || last.length > 0"]],
    scripts: acceptors,
    registers: 500,
  },
  {
    name: "learned-whatever-was-voted",
    bug: "an acceptor that learns of a decision treats its own old vote as the chosen value",
    edits: [[STORE, "if (state && compareBallots(state.votedBallot, ballot) >= 0)", "if (state)"]],
    scripts: stores,
    registers: 1500,
  },
  {
    name: "no-means-maybe",
    bug: "a write that may have been chosen is reported as a definite failure",
    edits: [[PROPOSER, "        this.#hasProposed = true;\n", ""]],
    scripts: acceptors,
    registers: 500,
  },
  {
    name: "trim-forgotten",
    bug: "a snapshot forgets that versions were dropped: they can be decided again",
    edits: [[STORE, "return { key, trimmedBelow, registers };", "return { key, trimmedBelow: 0, registers };"]],
    registers: 500,
  },
  {
    name: "latest-after-one-look",
    bug: "the search for the latest version stops after one round",
    edits: [
      [KV, "settled = (await this.#repair(key, top, signal)) ?? settled;", "return this.#repair(key, top, signal);"],
    ],
    scripts: stores,
    note: "needs two versions that are chosen out of order while a third client reads",
  },
  {
    name: "message-half-checked",
    bug: "the ballot of a message is not validated",
    edits: [
      [
        SERVICE,
        "const aBallot = requiredFields({ n: integer(Number.MIN_SAFE_INTEGER), proposerId: integer(1) });",
        "const aBallot = something as Check<Ballot>;",
      ],
      [SERVICE, "import { checkKey,", 'import type { Ballot } from "./ballot.js";\nimport { checkKey,'],
    ],
    scripts: acceptors,
    note: "no caller in the sweep sends malformed messages",
  },
];
