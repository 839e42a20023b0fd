// Counts the keys of a range for `countKeys`, without fetching them: the server reports the range's `total` with the
// first page of a list. A sharded store assigns keys to shards by their *folder*, which is the text before the first
// "/". A range that spans several folders is counted in every shard.

import { Internal, type CallOptions, type Clock } from "../../../runtime/index.js";
import type { ServiceCallOptions } from "../../../service/internal.js";
import type { Span } from "../../commands.js";
import { CrossFolderError } from "../../errors.js";
import { requestOptionsOf, remainingOptionsOf, type StoreClient } from "../calls.js";
import { LIST, PageReader } from "./ranges.js";

/** `timeoutMs` limits all requests together. */
export function countSpan(client: StoreClient, clock: Clock, span: Span, options: CallOptions): Promise<number> {
  const beganAt = clock.now();
  let isFirstRequest = true;

  const optionsOfNextRequest = (shard: number | undefined): ServiceCallOptions => {
    // The first request gets the caller's own limits, so that the client validates them.
    const limits = isFirstRequest ? options : remainingOptionsOf(clock, beganAt, options);
    isFirstRequest = false;
    // `isTracked` marks a request as a part of `client.track` below, which may finish even if the client is closing.
    return {
      ...requestOptionsOf("countKeys", limits, /* key */ undefined, /* span */ undefined, shard),
      isTracked: true,
    };
  };
  const countIn = (shard?: number): Promise<number> => countPages(client, span, () => optionsOfNextRequest(shard));

  return client.track(async () => {
    try {
      return await countIn();
    } catch (error) {
      if (!(error instanceof CrossFolderError)) throw error;
    }

    // The range spans folders. A router that has not read the shard map yet learns the number of shards from shard 0.
    const first = await countIn(0);
    const shardCount = client[Internal.router]?.shardCount ?? 1;
    const others = await Promise.all(Array.from({ length: shardCount - 1 }, (_, i) => countIn(i + 1)));
    return others.reduce((sum, count) => sum + count, first);
  });
}

async function countPages(client: StoreClient, span: Span, nextOptions: () => ServiceCallOptions): Promise<number> {
  const range = { span, limit: 1, keysOnly: true, flags: 0 };
  let reader = new PageReader(client, LIST, range, undefined);
  await reader.next(nextOptions());

  // A page of one key usually comes with the total. If it does not, the server or the cluster version is old, so read
  // the range again without a limit (0), until the total is known:
  //
  // - A server up to release 0.7.0 reports the total with a page of the maximum size.
  // - In cluster version 1 no page has it, and the reader counts all keys itself.
  if (reader.total === undefined) reader = new PageReader(client, LIST, { ...range, limit: 0 }, undefined);
  while (reader.total === undefined) await reader.next(nextOptions());
  return reader.total;
}
