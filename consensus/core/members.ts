import { InvalidArgumentError } from "../../runtime/index.js";
import {
  areValidMemberIds,
  firstMemberList,
  MAX_MEMBERS,
  MAX_SERVER_ID,
  voterIds,
  type MemberList,
} from "./member-list.js";
import { majorityValue, voteResult, type VoteResult } from "./quorum.js";

/**
 * The member list in effect, as one server sees it. All quorum calculations go through this class, and count only
 * voters.
 */
export class Members {
  readonly list: MemberList;
  /** The ids of the voters only. Learners are in `learners`. */
  readonly ids: readonly number[];
  /** The ids of all voters except this server. */
  readonly others: readonly number[];
  /** The ids of the learners, which may include this server. */
  readonly learners: readonly number[];
  /** An array that `majority` reuses, to avoid an allocation for each call. */
  readonly #scratch: number[] = [];

  /**
   * @throws InvalidArgumentError if plain ids are given, and they are none or too many, or one is repeated or invalid.
   */
  constructor(members: MemberList | readonly number[], me: number) {
    const isList = "generation" in members;
    const ids = isList ? voterIds(members) : members;
    if (!isList && !areValidMemberIds(ids)) {
      throw new InvalidArgumentError(
        `a cluster needs 1 to ${MAX_MEMBERS} servers with distinct ids from 0 to ${MAX_SERVER_ID}, got [${ids.join(", ")}]`,
      );
    }

    this.list = isList ? members : firstMemberList(ids);
    this.learners = this.list.members.filter(({ isVoter }) => !isVoter).map(({ id }) => id);
    this.ids = ids;
    this.others = ids.filter((id) => id !== me);
  }

  /** Whether `count` voters are a majority. */
  isMajority(count: number): boolean {
    return count * 2 > this.ids.length;
  }

  /** The server's bit in a vote mask, or 0 if it is not a voter. */
  bitOf(id: number): number {
    const position = this.ids.indexOf(id);
    return position < 0 ? 0 : 1 << position;
  }

  /** Whether a mask of the bits from `bitOf` holds a majority of the voters. */
  hasMajority(votes: number): boolean {
    // Count the set bits: `rest & (rest - 1)` clears the lowest one.
    let count = 0;
    for (let rest = votes; rest !== 0; rest &= rest - 1) count++;
    return this.isMajority(count);
  }

  voteResult(votes: ReadonlyMap<number, boolean>): VoteResult {
    return voteResult(this.ids, votes);
  }

  /**
   * Returns the largest value that a majority of the voters has reached: 7 for the match indexes 8, 7 and 5.
   *
   * @param own This server's value, which counts only if this server is a voter.
   * @param others One item for each other voter, such as its progress.
   * @param of Returns the value of such an item, such as its match index.
   */
  majority<T>(own: number, others: readonly T[], of: (item: T) => number): number {
    const values = this.#scratch;
    let count = 0;
    const isSelfVoter = this.others.length < this.ids.length;
    if (isSelfVoter) values[count++] = own;
    for (const other of others) values[count++] = of(other);
    // Assigning an array's length is slow in V8, even if the length does not change.
    if (values.length > count) values.length = count;
    return majorityValue(values);
  }
}
