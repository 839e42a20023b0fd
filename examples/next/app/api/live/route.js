import { PREFIX, votesIn } from "../../../lib/poll.js";
import { getStore } from "../../../lib/store.js";

/** Streams the votes as server-sent events: at once, and after each change. */
export async function GET(request) {
  const body = ReadableStream.from(events(await getStore(), request.signal)).pipeThrough(new TextEncoderStream());
  // `no-transform` turns off compression, which would hold events back.
  const headers = { "Content-Type": "text/event-stream", "Cache-Control": "no-cache, no-transform" };
  return new Response(body, { headers });
}

/** The signal aborts when the browser disconnects, which frees the watch. */
async function* events(store, signal) {
  try {
    for await (const { values } of store.follow(PREFIX, { coalesce: true, signal })) {
      yield `data: ${JSON.stringify(votesIn(values))}\n\n`;
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
