import { decodeMembers, EntryType, type Entry, type MemberList } from "../../raft/internal.js";
import { decode, getOrMake } from "../../runtime/index.js";

/**
 * Stores each string and each log entry of a recorded run once, because the same command is sent to and stored on every
 * server.
 */
export class Interner {
  readonly texts: string[] = [];
  /** Two numbers per entry: its term and the index of its text. */
  readonly entries: number[] = [];
  readonly #textIds = new Map<string, number>();
  readonly #entryIds = new Map<string, number>();
  /** Entries are immutable and shared, so most are found by object identity. */
  readonly #known = new WeakMap<Entry, number>();
  readonly #describe: (command: unknown) => string;

  constructor(describe: (command: unknown) => string) {
    this.#describe = describe;
  }

  command(command: unknown): number {
    return this.text(this.#describe(command));
  }

  text(text: string): number {
    return getOrMake(this.#textIds, text, () => this.texts.push(text) - 1);
  }

  entry(entry: Entry): number {
    return getOrMake(this.#known, entry, () => {
      const text = entry.type === EntryType.command ? this.#describeBytes(entry.data) : describeOwn(entry);
      return getOrMake(this.#entryIds, `${entry.term} ${text}`, () => {
        return this.entries.push(entry.term, this.text(text)) / 2 - 1;
      });
    });
  }

  #describeBytes(data: Uint8Array): string {
    try {
      return this.#describe(decode(data));
    } catch {
      return `${data.length} bytes`;
    }
  }
}

/** Describes an entry that the engine itself has written. */
function describeOwn({ type, data }: Entry): string {
  return type === EntryType.noop ? "no-op" : describeMemberList(decodeMembers(data));
}

/** Returns a text such as "voters S0 S1 S2, learners S3". */
export function describeMemberList({ members }: MemberList): string {
  const names = (areVoters: boolean): string =>
    members.flatMap(({ id, isVoter }) => (isVoter === areVoters ? [`S${id}`] : [])).join(" ");
  return `voters ${names(true)}${names(false) === "" ? "" : `, learners ${names(false)}`}`;
}
