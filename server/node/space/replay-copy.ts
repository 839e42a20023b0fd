// Copies a group's files for the release that wrote them (replay-check.ts), which cannot read the log any more once the
// cluster version has risen. The copy is a data directory with that one group, and a kept file (kept-files.ts):
//
//   node-1/damaged-replay.kv/node-1/node.json
//   node-1/damaged-replay.kv/node-1/kv/wal-0000000000000001.log

import type { Disk } from "../../../runtime/index.js";
import { Directory, joinPath, KEPT_PREFIX, NewFile, parseNames, CHUNK_BYTES } from "../../../storage/index.js";
import type { Group } from "../group/group.js";
import { decode, FILE, write, type Content } from "../identity/identity-file.js";

export interface NodeDirectory {
  readonly path: string;
  readonly myid: number;
  readonly disk: Disk;
}

export const copyPathOf = ({ path }: NodeDirectory, group: string): string =>
  joinPath(path, KEPT_PREFIX.replay + group);

/**
 * Makes the copy durable, in place of any earlier one. Resolves to false if the log has changed meanwhile, because the
 * copy may then have the version entry. A copy is complete once it has its node.json. @throws the disk's errors
 */
export async function copyGroup(node: NodeDirectory, { name, raft }: Group): Promise<boolean> {
  const { disk, myid, path } = node;
  const before = raft.status();
  const from = new Directory(joinPath(path, name), disk);
  const root = new Directory(joinPath(copyPathOf(node, name), `node-${myid}`), disk);
  const to = new Directory(root.pathOf(name), disk);
  await disk.makeDirectory(to.path, /* isPrivate */ true);
  await root.removeNow([FILE]);
  await to.removeNow(await disk.list(to.path));

  for (const file of await disk.list(from.path)) {
    const { segments, snapshots } = parseNames([file]);
    if (segments.length + snapshots.length > 0) await copyFile(from, to, file);
  }
  const after = raft.status();
  const isSameLog = (["term", "lastIndex", "lastIncludedIndex"] as const).every((key) => after[key] === before[key]);
  const content = decode(Buffer.from(await disk.read(joinPath(path, FILE))).toString()) as Content | null;
  if (!isSameLog || content === null) return false;

  // The copy lacks the other groups, so its node.json must not expect their logs.
  await write(root.path, { ...content, groups: { [name]: content.groups?.[name] ?? 0 }, ends: {} }, disk);
  return true;
}

async function copyFile(from: Directory, to: Directory, name: string): Promise<void> {
  const source = await from.disk.open(from.pathOf(name), "read");
  let copy: NewFile | undefined;
  try {
    copy = await NewFile.begin(to, name);
    const size = await source.size();
    for (let at = 0; at < size; at += CHUNK_BYTES) await copy.append(await source.read(at, CHUNK_BYTES));
    await (await copy.finish()).close();
  } catch (error) {
    await copy?.abandon();
    throw error;
  } finally {
    await source.close();
  }
}
