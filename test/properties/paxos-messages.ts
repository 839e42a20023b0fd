import * as fc from "fast-check";

import { ballotOf } from "../../paxos/core/ballots.js";
import type { InstanceVote, Reply, Request } from "../../paxos/core/index.js";
import { makeEntry, type Entry } from "../../consensus/core/index.js";
import { encode } from "../../runtime/index.js";

/** Mostly small numbers, which collide with a server's state, and occasionally a very large one. */
const figure = fc.oneof(
  { weight: 20, arbitrary: fc.nat(8) },
  { weight: 1, arbitrary: fc.oneof(fc.nat(2 ** 40), fc.constant(2 ** 47)) },
);
/** Ballots that three servers use at first; 0 among them, which stands for none. */
const nearBallot = fc.tuple(fc.nat(3), fc.nat(2)).map(([n, id]) => (n === 0 ? 0 : ballotOf(n, id)));
const ballots = fc.oneof({ weight: 20, arbitrary: nearBallot }, { weight: 1, arbitrary: figure });
const atLeastOne = (generated: number): number => Math.max(1, generated);
const positive = figure.map(atLeastOne);
const asked = ballots.map(atLeastOne);
const command = fc.nat(3).map((value) => Uint8Array.from(encode(value)));

/** A vote whose author is not above `ballot`. */
function entryUpTo(ballot: number): fc.Arbitrary<Entry> {
  const author = asked.map((generated) => Math.min(generated, ballot));
  return fc.tuple(author, fc.constantFrom(0, 1), command).map((parts) => makeEntry(...parts));
}

const vote = asked.chain((ballot) => fc.record({ ballot: fc.constant(ballot), entry: entryUpTo(ballot) }));

/** In order of instance, each once, with holes. */
const votes: fc.Arbitrary<InstanceVote[]> = fc
  .array(
    fc.tuple(fc.oneof({ weight: 10, arbitrary: fc.integer({ min: 1, max: 2 }) }, fc.integer({ min: 1, max: 9 })), vote),
    { maxLength: 4 },
  )
  .map((generated) => {
    let instance = 0;
    return generated.map(([step, each]) => ({ instance: (instance += step), ...each }));
  });

/** Well-formed requests from one of `senders`, with arbitrary numbers: everything that passes input validation. */
export function anyRequest(senders: readonly number[]): fc.Arbitrary<Request> {
  const sender = fc.constantFrom(...senders);
  const prepare = fc.record({
    type: fc.constant("prepare"),
    ballot: asked,
    sender,
    seq: figure,
    from: positive,
    probe: fc.boolean(),
    handover: ballots,
  });
  const accept = asked.chain((ballot) =>
    fc.record({
      type: fc.constant("accept"),
      ballot: fc.constant(ballot),
      sender,
      seq: figure,
      first: positive,
      commitIndex: figure,
      readContext: figure,
      entries: fc.array(entryUpTo(ballot), { maxLength: 4 }),
    }),
  );
  const learn = fc.record({
    type: fc.constant("learn"),
    sender,
    seq: figure,
    from: positive,
    snapshotIndex: figure,
    offset: figure,
    scale: positive,
  });
  const takeOver = fc.record({ type: fc.constant("takeOver"), ballot: asked, sender, seq: figure });
  return fc.oneof(prepare, accept, learn, takeOver);
}

/** Well-formed replies, with numbers and ballots from the given generators. */
function replies(figure: fc.Arbitrary<number>, ballots: fc.Arbitrary<number>): fc.Arbitrary<Reply> {
  const chunk = fc.record({
    index: figure.map(atLeastOne),
    term: ballots,
    ballot: ballots,
    members: fc.constant([0, 1, 2]),
    size: figure,
    offset: fc.oneof(fc.constant(0), figure),
    data: fc.uint8Array({ maxLength: 3 }),
  });
  return fc.oneof(
    fc.record({
      type: fc.constant("prepareReply"),
      ballot: ballots,
      requestBallot: ballots,
      probe: fc.boolean(),
      granted: fc.boolean(),
      commitIndex: figure,
      next: figure,
      votes,
    }),
    fc.record({
      type: fc.constant("acceptReply"),
      ballot: ballots,
      seq: figure,
      readContext: figure,
      first: figure,
      count: figure,
      commitIndex: figure,
      wholeTo: figure,
    }),
    fc.record({
      type: fc.constant("learnReply"),
      seq: figure,
      commitIndex: figure,
      chosen: votes,
      snapshot: fc.constant(null),
    }),
    fc.record({
      type: fc.constant("learnReply"),
      seq: figure,
      commitIndex: figure,
      chosen: fc.constant([]),
      snapshot: chunk,
    }),
    fc.record({ type: fc.constant("takeOverReply"), ballot: ballots }),
  );
}

/** Well-formed replies with arbitrary numbers. */
export const anyReply = replies(figure, ballots);
/** Replies whose numbers are close to the server's state. */
export const nearReply = replies(fc.nat(8), nearBallot);
