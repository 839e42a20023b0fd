// A fixture holds files that a release has written, and the answers that this release gave about them. record/ writes
// each fixture once, with the release's own build. docs/develop/releases.md has the overview.

import { mkdirSync, readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";

import { Packr } from "msgpackr";

import type { NodeAddress, NodeOptions } from "../../server/index.js";
import { RELEASES, type Release } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import type { Sample } from "./sample.js";
import type { Scope, View } from "./view.js";

export const FIXTURES_DIRECTORY = join(ROOT, "test/fixtures/releases");
export const SECRET = "the secret of the stored clusters";

/** The state of all disks of a store at one moment, or a backup. A fixture is a list of images. */
export interface Image {
  readonly name: string;
  /** A test sets its clock to this time, so that the TTLs have not expired. */
  readonly timeOfDayMs: number;
  /** What opens the files. */
  readonly program: "startNode" | "openStore" | "PaxosNode";
  /** A sharded store has several clusters, and the first one has the shard map. */
  readonly clusters: readonly (readonly StoredNode[])[];
  /** If set, the nodes have no files until this is restored. */
  readonly backup?: Uint8Array;
  readonly answers: Answers;
}

export interface StoredNode {
  readonly address: NodeAddress;
  readonly options: Partial<NodeOptions>;
  /** By their paths below `dataDir`. */
  readonly files: Readonly<Record<string, StoredFile>>;
}

/** A log file is mostly preallocated zeros, so `bytes` lacks the zeros at the end. */
export interface StoredFile {
  readonly bytes: Uint8Array;
  readonly size: number;
}

export interface Answers {
  readonly views?: readonly { readonly group: string; readonly scope: Scope | Sample; readonly view: View }[];
  /** The keys of a backup, with the fields that a restore keeps. */
  readonly contents?: unknown;
  /** The reply to `ETCD_RANGE`, which shows the keys and fields that only etcd's API has. */
  readonly etcdRange?: unknown;
  /** The secrets of a user with some rights and of a removed user, and the list of users. */
  readonly users?: { readonly restricted: string; readonly removed: string; readonly list: unknown };
  /** A client appended "0,", "1," and so on to the key "stream". This many appends were acknowledged. */
  readonly appends?: number;
  /** The key "expiring" has a TTL of a few seconds. */
  readonly hasExpiringKey?: boolean;
  /** The items that each of a program's own groups has applied, by the group's name. */
  readonly items?: Readonly<Record<string, readonly string[]>>;
  /** The ids of the voters. */
  readonly members?: readonly number[];
  /** The shard group that has this folder once its move has finished. */
  readonly move?: { readonly folder: string; readonly to: string };
}

/** The kinds of fixtures, each with the oldest release that can write it. */
const SINCE = {
  "cluster-raft": "0.1.0 (format 1)",
  "cluster-paxos": "0.1.0 (format 1)",
  callbacks: "0.1.0 (format 1)",
  "random-log": "0.1.0 (format 1)",
  members: "0.2.0",
  embedded: "0.2.0",
  backups: "0.2.0",
  "sharded-raft": "0.2.0",
  "sharded-paxos": "0.2.0",
  "random-moves": "0.2.0",
  shared: "0.6.0",
  queues: "0.14.0",
  "steered-queues": "0.15.0",
  jobs: "0.15.0",
} as const;

/** The kinds that only one release has. */
const ONLY = {
  /** On Node 25.4 or later, this release damaged long non-ASCII text. */
  "damaged-text": "0.5.0",
  /** The last release that could hold a cluster at the versions 1 to 5. */
  held: "0.13.0",
} as const;

export type Kind = keyof typeof SINCE | keyof typeof ONLY;

export interface Fixture {
  readonly release: Release;
  readonly kind: Kind;
  /** Such as "0.5.0/embedded". */
  readonly name: string;
  readonly path: string;
}

/** All fixtures that must exist. A new entry in `RELEASES` thus needs its own. */
export const FIXTURES: readonly Fixture[] = RELEASES.flatMap((release, age) => {
  const hasCome = (name: string): boolean => RELEASES.findIndex((each) => each.name === name) <= age;
  const kinds = [
    ...Object.entries(SINCE).filter(([, since]) => hasCome(since)),
    ...Object.entries(ONLY).filter(([, only]) => only === release.name),
  ];
  return kinds.map(([kind]) => {
    const name = `${release.name.replace(/ \(format (\d)\)/, "-format-$1")}/${kind}`;
    return { release, kind: kind as Kind, name, path: join(FIXTURES_DIRECTORY, `${name}.msgpack.br`) };
  });
});

/** This fixture holds transcripts (transcripts.ts) instead of images. */
export const TRANSCRIPTS = {
  release: RELEASES.find(({ name }) => name === ONLY.held)!,
  path: join(FIXTURES_DIRECTORY, `${ONLY.held}/transcripts.msgpack.br`),
};

const packr = new Packr({ useRecords: false, variableMapSize: true });

export function readFixture<T = Image>({ path }: Pick<Fixture, "path">): T[] {
  return packr.unpack(brotliDecompressSync(readFileSync(path))) as T[];
}

/** Refuses to replace a fixture, whose files a later recording would write differently. */
export function writeFixture({ path }: Pick<Fixture, "path">, images: readonly object[]): void {
  // The images and nodes of a fixture repeat each other, which only the largest window shows.
  const params = {
    [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS,
    [constants.BROTLI_PARAM_QUALITY]: 9,
  };
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, brotliCompressSync(packr.pack(images), { params }), { flag: "wx" });
}

export function storedFile(content: Uint8Array): StoredFile {
  let end = content.length;
  while (end > 0 && content[end - 1] === 0) end--;
  return { bytes: Buffer.from(content.subarray(0, end)), size: content.length };
}

/** Writes the files to the real disk, and returns `dataDir`. */
export function writeFiles(files: StoredNode["files"], dataDir: string): string {
  for (const [name, { bytes, size }] of Object.entries(files)) {
    const path = join(dataDir, name);
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeFileSync(path, bytes, { mode: 0o600 });
    truncateSync(path, size);
  }
  return dataDir;
}

/** Reads files from the real disk. It leaves out sockets, and the file with which a node reserves disk space. */
export function copyFiles(directory: string): Record<string, StoredFile> {
  const paths = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => !relative(directory, path).includes("_reserve"));
  return Object.fromEntries(paths.map((path) => [relative(directory, path), storedFile(readFileSync(path))]));
}
