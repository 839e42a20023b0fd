import { InvalidArgumentError, type Disk, type KvraftError } from "../runtime/index.js";
import { withDeprecatedFields, type DeprecatedInspection } from "./deprecated.js";
import { Directory } from "./files.js";
import { checksum } from "./format.js";
import { nodeDisk } from "./node-disk.js";
import { decodeRecord } from "./records.js";
import type { ScannedSegment } from "./replay.js";
import { survey, type Found } from "./survey.js";
import type { Row, StoredSnapshot } from "./types.js";

type Range = readonly [first: number, last: number];

/** How to say in words what an engine has stored. */
export interface Describer {
  readonly engine: string;
  /** The number that its rows begin with, and what it says about a snapshot: "term", "ballot". */
  readonly term: string;
  readonly head: (head: Row) => string;
}

export interface InspectedSegment {
  readonly file: string;
  readonly bytes: number;
  readonly records: number;
  /** The entries written in it, which later segments may have replaced; `indices` and `terms` are null where it has none. */
  readonly entries: number;
  readonly indices: Range | null;
  readonly terms: Range | null;
  /** Behind the last good record: an interrupted write, which opening the storage cuts off. */
  readonly torn: { readonly offset: number; readonly bytes: number; readonly reason: string } | null;
  /** Why it cannot be used, first bad record included; null where it can. */
  readonly problem: KvraftError | null;
}

export interface InspectedSnapshot {
  readonly file: string;
  readonly index: number;
  /** Null where it cannot be read. */
  readonly term: number | null;
  readonly bytes: number;
  readonly problem: KvraftError | null;
}

export type Inspection = Findings & DeprecatedInspection;

interface Findings {
  readonly dir: string;
  /** Which has written it; null: unknown. */
  readonly engine: string | null;
  /** Its word for `terms`. */
  readonly term: string;
  readonly segments: readonly InspectedSegment[];
  readonly snapshots: readonly InspectedSnapshot[];
  readonly temporary: readonly string[];
  /** What opening the storage would give; null where that would fail, or convert an old format first. */
  readonly state: {
    /** In words: term and vote, for example; null where there is none, or whose it is is unknown. */
    readonly head: string | null;
    readonly firstIndex: number;
    readonly lastIndex: number;
  } | null;
  /** It was written by version 0.1. */
  readonly isOld: boolean;
  /** Why it would fail, otherwise null. */
  readonly problem: KvraftError | null;
}

/** Reads a data directory without changing it or asking for its lock. What a running server is writing may look torn. */
export async function inspect(dir: string, disk: Disk = nodeDisk, describer?: Describer): Promise<Inspection> {
  try {
    await disk.list(dir);
  } catch (cause) {
    throw new InvalidArgumentError(`${dir} cannot be read as a data directory: ${(cause as Error).message}`);
  }
  const found = await survey(new Directory(dir, disk), checksum);
  await found.close();
  const { names, snapshots, oldSegments, segments, log, problem } = found;
  const findings: Findings = {
    dir,
    engine: describer?.engine ?? null,
    term: describer?.term ?? "term",
    segments: [...oldSegments, ...segments].map(inspectSegment),
    snapshots: snapshots.map(inspectSnapshot),
    temporary: names.temporary,
    state: log && {
      head: log.head && describer ? describer.head(log.head) : null,
      firstIndex: (log.state.snapshot?.index ?? 0) + 1,
      lastIndex: (log.state.snapshot?.index ?? 0) + log.state.rows.length,
    },
    isOld: log === null && oldSegments.length > 0,
    problem,
  };
  return withDeprecatedFields(findings, log?.state);
}

function inspectSnapshot({ name, number, content, problem }: Omit<Found<StoredSnapshot>, "bytes">): InspectedSnapshot {
  const term = content && termIn(content.about);
  return { file: name, index: number, term, bytes: content?.data.length ?? 0, problem };
}

function inspectSegment({ name, bytes, content, problem }: Found<ScannedSegment>): InspectedSegment {
  const indices: number[] = [];
  const terms: number[] = [];
  for (const { payload } of content?.version === 1 ? [] : (content?.frames.slice(1) ?? [])) {
    for (const { firstIndex, rows } of decodeRecord(payload)?.changes ?? []) {
      for (const [i, row] of rows.entries()) {
        indices.push(firstIndex + i);
        terms.push(termIn(row as Row) ?? 0);
      }
    }
  }
  const torn = content?.tail ? { offset: content.end, bytes: bytes.length - content.end, reason: content.tail } : null;
  return {
    file: name,
    bytes: bytes.length,
    records: content?.frames.length ?? 0,
    entries: indices.length,
    indices: rangeOf(indices),
    terms: rangeOf(terms),
    torn,
    problem,
  };
}

/** Rows of both engines begin with it, and what they say about a snapshot. */
const termIn = ([term]: Row): number | null => (typeof term === "number" ? term : null);

function rangeOf(numbers: readonly number[]): Range | null {
  if (numbers.length === 0) return null;
  return [numbers.reduce((a, b) => Math.min(a, b)), numbers.reduce((a, b) => Math.max(a, b))];
}

const words = ([first, last]: Range): string => (first === last ? `${first}` : `${first}-${last}`);

/** An inspection in lines for people. */
export function formatInspection(inspection: Findings): string {
  const { dir, engine, term: of, segments, snapshots, temporary, state, isOld: wasOld, problem } = inspection;
  const lines = [`data directory ${dir}${engine === null ? "" : `, engine ${engine}`}`];
  for (const { file, index, term, bytes, problem: bad } of snapshots) {
    lines.push(
      `${file}  ${bad ? `BAD: ${bad.message}` : `up to entry ${index} of ${of} ${term}, ${bytes} bytes of data`}`,
    );
  }
  for (const { file, bytes, records, entries, indices, terms, torn, problem: bad } of segments) {
    const log = indices && terms && `entries ${words(indices)} of ${of}s ${words(terms)} (${entries} written)`;
    const content = bad ? `  BAD: ${bad.message}` : `, ${records} records, ${log ?? "no entries"}`;
    lines.push(`${file}  ${bytes} bytes${content}`);
    if (torn) lines.push(`  torn at byte ${torn.offset}: ${torn.reason}; ${torn.bytes} bytes will be cut off`);
  }
  for (const name of temporary) lines.push(`${name}  unfinished, will be removed`);
  if (wasOld) lines.push("written by version 0.1: the next start converts it");
  if (state !== null) {
    const { head, firstIndex, lastIndex } = state;
    const log = lastIndex < firstIndex ? `no entries behind ${lastIndex}` : `entries ${words([firstIndex, lastIndex])}`;
    lines.push(`usable: ${head === null ? "" : `${head}, `}${log}`);
  }
  if (problem !== null) lines.push(`NOT USABLE: ${problem.message}`);
  return lines.join("\n");
}
