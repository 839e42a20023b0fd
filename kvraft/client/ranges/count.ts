// Counts the keys of a range for `countKeys`, without fetching them: the server reports the range's `total` with the
// first page of a list. A sharded store assigns keys to shards by their *folder*, which is the text before the first
// "/". A range that spans several folders is counted in every shard.

import { type CallOptions, type Clock } from "../../../runtime/index.js";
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
  const countIn = async (shard?: number): Promise<number> => readTotal(client, span, optionsOfNextRequest(shard));

  return client.track(async () => {
    try {
      return await countIn();
    } catch (error) {
      if (!(error instanceof CrossFolderError)) throw error;
    }

    // The range spans folders. A router that has not read the shard map yet learns the number of shards from shard 0.
    const first = await countIn(0);
    const shardCount = client.router?.shardCount ?? 1;
    const others = await Promise.all(Array.from({ length: shardCount - 1 }, (_, i) => countIn(i + 1)));
    return others.reduce((sum, count) => sum + count, first);
  });
}

async function readTotal(client: StoreClient, span: Span, options: ServiceCallOptions): Promise<number> {
  const range = { span, limit: 1, keysOnly: true, flags: 0 };
  const reader = new PageReader(client, LIST, range, undefined);
  await reader.next(options);
  // A keys-only page whose limit is 1 always has the total.
  return reader.total as number;
}
