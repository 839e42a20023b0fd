// The range and JSON calls of docs/use/node.md compile in strict TypeScript without a cast, from the main import alone.
import { CompactedError, countKeys, listOptions, parseJSON, type Clerk, type TxnOp, type Value } from "kvraft";

interface Post {
  readonly id: string;
}

export async function pageOfPosts(kv: Clerk, url: URL): Promise<{ posts: Post[]; cursor: string | undefined }> {
  const after = url.searchParams.get("cursor") ?? undefined;
  const { entries, more } = await kv.list("posts/", listOptions({ reverse: true, limit: 2, after }));
  return { posts: entries.map((entry) => parseJSON<Post>(entry)), cursor: more ? entries.at(-1)?.key : undefined };
}

export async function deleteThread(kv: Clerk): Promise<number> {
  const children: TxnOp = ["deleteRange", "threads/7/"];
  await kv.compare([], [["delete", "threads/7"], children]);
  return countKeys(kv, "threads/");
}

export async function* versionsOf(kv: Clerk, key: string): AsyncGenerator<Post> {
  for await (const { changes } of kv.watch(key, { exact: true })) {
    for (const change of changes) if (change.type === "put") yield parseJSON<Post>(change.entry);
  }
}

export function firstPost(values: ReadonlyMap<string, Value>): Post {
  // @ts-expect-error The key may be absent.
  return parseJSON<Post>(values.get("posts/001"));
}

export const hasFallenBehind = (error: unknown): boolean => error instanceof CompactedError;
