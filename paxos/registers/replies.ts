import { isCount } from "../../runtime/index.js";
import type { Ballot } from "./ballot.js";
import { METHODS, type Method } from "./messages.js";

type Fields = Readonly<Record<string, unknown>>;

/**
 * Validates a reply to `method`. The remote side may not be an acceptor, or may run another version. A malformed reply
 * counts as an error of that acceptor, and must not crash the proposer.
 */
export function isReplyTo(method: Method, reply: unknown): boolean {
  if (typeof reply !== "object" || reply === null) return false;
  const fields = reply as Fields;
  // A reply with `trimmedBelow` says only that the requested version has been dropped.
  if (method !== METHODS.versions && fields["trimmedBelow"] !== undefined) return isCount(fields["trimmedBelow"]);
  switch (method) {
    case METHODS.prepare:
      return isBallot(fields["lastBallot"]) && isBallot(fields["votedBallot"]) && isVote(fields);
    case METHODS.accept:
      return isBallot(fields["lastBallot"]);
    case METHODS.look:
      return isVoteReport(fields) && isVote(fields);
    case METHODS.versions: {
      const { floor, versions } = fields;
      return isCount(floor) && Array.isArray(versions) && versions.every(isVoteReport);
    }
    default:
      return true;
  }
}

function isVote({ author, votedValue }: Fields): boolean {
  return isBallot(author) && votedValue !== undefined;
}

function isVoteReport(fields: unknown): boolean {
  const { isChosen, version, votedBallot } = (fields ?? {}) as Fields;
  return (version === -1 || isCount(version)) && isBallot(votedBallot) && typeof isChosen === "boolean";
}

/** Whether `value` is a well-formed ballot. NO_BALLOT is valid. */
function isBallot(value: unknown): boolean {
  const { n, proposerId } = (value ?? {}) as Partial<Ballot>;
  return Number.isSafeInteger(n) && isCount(proposerId);
}
