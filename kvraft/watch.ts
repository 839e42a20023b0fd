import { AbortError, InvalidArgumentError, onAbort } from "../runtime/index.js";
import { endEarly, type Call, type Client } from "../service/index.js";
import {
  QuestionKind,
  type Answer,
  type ChangesResult,
  type Compacted,
  type Question,
  type WriteOp,
  type WriteResult,
} from "./commands.js";
import { changesOf, type Changes } from "./entry.js";
import { CompactedError } from "./errors.js";

export interface WatchOptions {
  /** The first revision wanted. Default: the next one, so the watch sees every later write of the same clerk. */
  readonly from?: number;
  /** Also hear, every few seconds, up to which revision nothing has happened: an item without changes. */
  readonly progress?: boolean;
  /** Ends the watch with an AbortError. */
  readonly signal?: AbortSignal;
}

/**
 * Asks for the changes from a revision on, again and again. So it needs nothing to last: any server can answer any question, and
 * a slow reader asks slowly. It begins at once, not with the first item that somebody wants.
 */
export function watch(
  client: Client<WriteOp, WriteResult, Question, Answer>,
  prefix: string,
  { from, progress = false, signal }: WatchOptions,
): AsyncIterable<Changes> {
  let isOver = signal?.aborted === true;
  let open: Call | undefined;
  /** The items of the last answer, in reverse. The generator would keep the whole answer in memory while it waits. */
  let unread: Changes[] = [];
  const aborted = (): Error => new AbortError("watch was aborted", false, signal?.reason);
  const end = (): void => {
    isOver = true;
    unread = [];
    if (open?.isOver === false) endEarly(open, aborted);
  };
  const forget = signal && onAbort(signal, end);
  const onBegin = (call: Call): void => void (open = call);
  // The question for revision 0 asks where the store is. No change has that revision.
  let asked = from === undefined ? 0 : Math.max(from, 1);
  const take = (answer: ChangesResult | Compacted): void => {
    if (answer.length === 1) throw new CompactedError("watch", asked, answer[0]);
    const [next, changes] = answer;
    // The server has not reached the revision yet.
    if (next < asked || isOver) return;
    unread =
      progress && changes.length === 0 ? [{ revision: next - 1, changes: [] }] : changes.map(changesOf).reverse();
    asked = next;
  };
  const ask = (): Promise<void> => {
    if (isOver) return Promise.reject(aborted());
    const options = { name: "watch", waits: asked > 0, goesFirst: asked === 0, onBegin };
    const answer = client.ask([QuestionKind.changes, prefix, asked], options);
    return (answer as Promise<ChangesResult | Compacted>).then(take);
  };
  const first = ask();
  first.catch(() => {});
  let isLeft = false;
  const items = (async function* () {
    try {
      for (await first; ; await ask()) while (unread.length > 0) yield unread.pop() as Changes;
    } catch (error) {
      // Nobody wants to hear how the last question ended.
      if (!isLeft) throw error;
    } finally {
      forget?.();
    }
  })();
  let isRead = false;
  return {
    [Symbol.asyncIterator]() {
      if (isRead) throw new InvalidArgumentError("a watch can be read once; call watch() again");
      isRead = true;
      return {
        next: () => items.next(),
        // By itself a generator would wait for the next change first.
        return: (value?: unknown) => {
          isLeft = true;
          forget?.();
          end();
          return items.return(value as undefined);
        },
      };
    },
  };
}
