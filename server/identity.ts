import { join } from "node:path";

import { errorOf, KvraftError, randomBytes, type Disk, type Runtime } from "../runtime/index.js";
import { ConfigError } from "./config-error.js";
import type { ResolvedNode } from "./config.js";
import { Directory, DiskFailedError, DiskFullError, isDiskFull, type LogWitness } from "../storage/index.js";

/** The directory holds the data of another node, or of another cluster. Nothing was changed. Code `WRONG_DIRECTORY`. */
export class WrongDirectoryError extends errorOf("WRONG_DIRECTORY") {}

/** What a node remembers of another one. */
export interface KnownPeer {
  /** Of that node's data directory. */
  readonly incarnation: string;
  /** Whether the one who remembers was not admitted itself when they met: see admission.ts. */
  readonly metFresh: boolean;
}

interface Content {
  readonly format: 1;
  readonly clusterId: string;
  readonly myid: number;
  /** Ids of all nodes, ascending. Data of version 0.1 refer to them by their place in this list. */
  readonly nodes: readonly number[];
  /** Whose log it is. Absent in directories from the time when there was only Raft. */
  readonly engine?: string;
  /** Drawn when the directory was made: a new directory for the same node has another one. */
  readonly incarnation: string;
  /** Whether this node may take part in elections. */
  readonly admitted: boolean;
  readonly peers: Readonly<Record<string, KnownPeer>>;
  /** The node that knew this one with other data when it asked to be admitted. */
  readonly witness?: number;
  /** The number of the newest file in the log of each group that has begun: what is listed and gone was lost. */
  readonly groups?: Readonly<Record<string, number>>;
}

type Added = "incarnation" | "admitted" | "peers";
type StoredContent = Omit<Content, Added> & Partial<Pick<Content, Added>>;

const INCARNATION_BYTES = 12;
const FILE = "node.json";

/** Whose a data directory is, kept in its file node.json; in memory where nothing is kept. */
export class Identity {
  readonly directory: string;
  /** Whether there is a directory: who keeps nothing is another one after each start, and is not held to it. */
  readonly isKept: boolean;
  readonly #disk: Disk;
  #content: Content;
  /** Groups whose logs have a new file, until that is remembered. */
  #newest: Record<string, number> = {};
  #noting: Promise<void> | null = null;
  /** Changes wait for each other: each builds on what the last one has made durable. */
  #lastChange: Promise<unknown> = Promise.resolve();

  private constructor(directory: string, disk: Disk, isKept: boolean, content: Content) {
    this.directory = directory;
    this.isKept = isKept;
    this.#disk = disk;
    this.#content = content;
  }

  /**
   * Reads who the directory belongs to, or writes it at the first start. With another cluster's, another node's or
   * another list of nodes, what is stored would be taken for something that it is not.
   * @throws WrongDirectoryError; ConfigError where it is no directory that can be written to; DiskFullError
   */
  static async open(config: ResolvedNode, runtime: Runtime, disk: Disk): Promise<Identity> {
    const { dataDir, myid, clusterId, nodes, engine, enableDataPersistence: isKept } = config;
    const directory = join(dataDir, `node-${myid}`);
    const ids = nodes.map(({ id }) => id);
    const incarnation = drawIncarnation(runtime);
    const found = isKept ? await read(directory, disk) : null;
    if (found !== null) {
      check(directory, found, { clusterId, myid, nodes: ids, engine });
      // Earlier versions let others look into it.
      await makeDirectory(directory, disk);
      // The file may lack what was added after it was written. A node that has data has taken part before.
      const admitted = found.admitted ?? (await holdsData(directory, disk));
      const groups = found.groups ?? (await oldestLogs(directory, disk));
      const identity = new Identity(directory, disk, isKept, { incarnation, peers: {}, ...found, admitted, groups });
      // Before anything is opened: who finds a damaged log will be told to remove it, and then it must be missed.
      if (found.incarnation === undefined || found.groups === undefined) await identity.#save(identity.#content);
      return identity;
    }
    if (isKept && (await holdsData(directory, disk))) {
      throw new WrongDirectoryError(
        `${join(directory, FILE)} is gone, but the data that it describes are there: it says whose they are and what has ` +
          `written them; ${repair(directory)}`,
      );
    }
    // Who is alone has nobody to ask, and who keeps nothing has nothing to lose.
    const admitted = ids.length === 1 || !isKept;
    const content: Content = {
      format: 1,
      clusterId,
      myid,
      nodes: ids,
      engine,
      incarnation,
      admitted,
      peers: {},
      groups: {},
    };
    if (isKept) await makeDirectory(directory, disk);
    const identity = new Identity(directory, disk, isKept, content);
    await identity.#save(content);
    return identity;
  }

  get incarnation(): string {
    return this.#content.incarnation;
  }

  get isAdmitted(): boolean {
    return this.#content.admitted;
  }

  /** Who has refused this node for its data being lost; null: nobody, or it was admitted since. */
  get witness(): number | null {
    return this.#content.witness ?? null;
  }

  /** @throws DiskFullError: try again; DiskFailedError. Nothing has changed then. */
  admit(): Promise<void> {
    return this.#change(() => {
      const { witness: _, ...rest } = this.#content;
      return this.#save({ ...rest, admitted: true });
    });
  }

  /** It holds also after a restart, when the witness may be away. @throws as `admit` */
  refuse(witness: number): Promise<void> {
    return this.#change(() => this.#save({ ...this.#content, witness }));
  }

  /** Remembers how far the log of a group has come, so that the loss of its newest files is noticed. */
  witnessOf(group: string): LogWitness {
    const newest = this.isKept ? (this.#content.groups?.[group] ?? 0) : 0;
    return { newest, note: (newer) => this.#note(group, newer) };
  }

  /** Many groups may begin at the same time: what comes while the file is being written goes into the next one together. */
  #note(group: string, newest: number): Promise<void> {
    this.#newest[group] = newest;
    this.#noting ??= this.#change(() => {
      this.#noting = null;
      return this.#save({ ...this.#content, groups: { ...this.#content.groups, ...this.#newest } });
    });
    return this.#noting;
  }

  /**
   * The user wants what is lost to be replaced. Where it is the whole log of one of these groups, the node becomes another one,
   * with the rest of its data: it must ask to be admitted, and the others forget what it had acknowledged. Returns an error
   * where nothing is lost: the option is for a single start, and would one day replace what was only not there.
   * @throws as `admit`
   */
  async replaceLost(groups: readonly string[], runtime: Runtime): Promise<ConfigError | null> {
    if (!this.isKept) return null;
    const begun = groups.filter((group) => (this.#content.groups?.[group] ?? 0) > 0);
    const present = await Promise.all(begun.map((group) => holdsLog(join(this.directory, group), this.#disk)));
    const lost = begun.filter((_, i) => !present[i]);
    if (lost.length === 0) {
      // A node that is not admitted lacks everything that the others have.
      if (!this.isAdmitted) return null;
      const what = `nothing is missing in ${this.directory}; start this node without it`;
      return new ConfigError("replaceLostData", `replaceLostData: ${what}`);
    }
    await this.#change(() => {
      const kept = Object.entries(this.#content.groups ?? {}).filter(([group]) => !lost.includes(group));
      const incarnation = drawIncarnation(runtime);
      return this.#save({ ...this.#content, incarnation, admitted: false, groups: Object.fromEntries(kept) });
    });
    return null;
  }

  /** As node `id` is remembered; null where they have not met. */
  incarnationOf(id: number): string | null {
    return this.#content.peers[id]?.incarnation ?? null;
  }

  /**
   * Remembers node `id`, durably, unless it is known already; `replace` forgets what was known. Returns what is known now.
   * @throws as `admit`
   */
  meet(id: number, incarnation: string, replace: boolean): Promise<KnownPeer> {
    return this.#change(async () => {
      const { peers, admitted } = this.#content;
      const known = peers[id];
      if (known !== undefined && (!replace || known.incarnation === incarnation)) return known;
      const met: KnownPeer = { incarnation, metFresh: !admitted || !this.isKept };
      await this.#save({ ...this.#content, peers: { ...peers, [id]: met } });
      return met;
    });
  }

  /** Waits for changes that have begun. */
  async close(): Promise<void> {
    await this.#lastChange;
  }

  #change<T>(act: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(act);
    this.#lastChange = done.catch(() => {});
    return done;
  }

  /** What is remembered counts only once it is durable: the answer to another node may depend on it. */
  async #save(content: Content): Promise<void> {
    if (this.isKept) {
      const text = `${JSON.stringify(content, null, 2)}\n`;
      try {
        const file = await new Directory(this.directory, this.#disk).create(FILE, [Buffer.from(text)]);
        await file.close();
      } catch (error) {
        throw error instanceof DiskFullError ? error : new DiskFailedError(this.directory, error);
      }
    }
    this.#content = content;
  }
}

function repair(directory: string): string {
  return (
    `restore that file from a copy. Or, while all other nodes are running, remove ${directory} and start this node once ` +
    `with --replace-lost-data: it gets a copy of everything`
  );
}

function drawIncarnation(runtime: Runtime): string {
  return Buffer.from(randomBytes(runtime, INCARNATION_BYTES)).toString("hex");
}

function check(
  directory: string,
  found: StoredContent,
  expected: Pick<Content, "clusterId" | "myid" | "nodes" | "engine">,
): void {
  const differs = (what: string, theirs: unknown, ours: unknown): WrongDirectoryError =>
    new WrongDirectoryError(
      `${directory} belongs to ${what} ${JSON.stringify(theirs)}, but the configuration says ` +
        `${JSON.stringify(ours)}; use the right directory or the right configuration`,
    );
  if (found.format !== 1) throw differs("format", found.format, 1);
  if (found.clusterId !== expected.clusterId) throw differs("cluster", found.clusterId, expected.clusterId);
  if (found.myid !== expected.myid) throw differs("node", found.myid, expected.myid);
  const engine = engineIn(found);
  if (engine !== expected.engine) throw differs("engine", engine, expected.engine);
  if (String(found.nodes) !== String(expected.nodes)) throw differs("a cluster of nodes", found.nodes, expected.nodes);
}

/** Whose data node.json in `directory` says they are; null where none can be read. */
export async function engineOf(directory: string, disk: Disk): Promise<string | null> {
  try {
    const found = await read(directory, disk);
    return found && engineIn(found);
  } catch (error) {
    if (error instanceof KvraftError) return null;
    throw error;
  }
}

function engineIn({ engine = "raft" }: Pick<Content, "engine">): string {
  return engine;
}

/** node.json comes before all else: without it nothing can be there that this node has written. */
async function holdsData(directory: string, disk: Disk): Promise<boolean> {
  const groups = await namesIn(directory, disk);
  const found = await Promise.all(groups.map((group) => holdsLog(join(directory, group), disk)));
  return found.includes(true);
}

async function holdsLog(directory: string, disk: Disk): Promise<boolean> {
  return (await namesIn(directory, disk)).some((name) => /^(wal|snapshot)-\d/.test(name));
}

/** The number of the oldest file in each group's log. */
async function oldestLogs(directory: string, disk: Disk): Promise<Record<string, number>> {
  const found: Record<string, number> = {};
  for (const group of await namesIn(directory, disk)) {
    const names = await namesIn(join(directory, group), disk);
    const numbers = names.flatMap((name) => Number(/^wal-(\d+)/.exec(name)?.[1] ?? []));
    if (numbers.length === 0) continue;
    // The last run may have ended before the name was durable.
    await disk.syncDirectory(join(directory, group)).catch((error: unknown) => {
      throw isDiskFull(error) ? new DiskFullError(directory, error) : new DiskFailedError(directory, error);
    });
    found[group] = Math.min(...numbers);
  }
  return found;
}

/** None where it is not there, not a directory, or not ours to read. */
function namesIn(directory: string, disk: Disk): Promise<string[]> {
  return disk.list(directory).catch(() => []);
}

async function makeDirectory(path: string, disk: Disk): Promise<void> {
  try {
    await disk.makeDirectory(path, true);
  } catch (error) {
    throw isDiskFull(error) ? new DiskFullError(path, error) : unusable(path, error);
  }
}

function unusable(path: string, error: unknown): ConfigError {
  const { code } = error as NodeJS.ErrnoException;
  const message = `dataDir: ${path} cannot be used (${code}); name a directory that this process may write to`;
  return new ConfigError("dataDir", message);
}

async function read(directory: string, disk: Disk): Promise<StoredContent | null> {
  const file = join(directory, FILE);
  let content: Uint8Array;
  try {
    content = await disk.read(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw unusable(file, error);
  }
  try {
    return JSON.parse(Buffer.from(content).toString()) as StoredContent;
  } catch {
    throw new WrongDirectoryError(
      `${file} is damaged, which says whose the data beside it are and what has written them; ${repair(directory)}`,
    );
  }
}
