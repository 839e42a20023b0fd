// A span in OpenTelemetry for each call of a Clerk, as a child of the span in which the call was made.
// Needs OpenTelemetry: npm install @opentelemetry/api@1.9 @opentelemetry/sdk-trace-node
import assert from "node:assert/strict";
import { tracingChannel } from "node:diagnostics_channel";

import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { openStore } from "kvraft/server";

const exporter = new InMemorySpanExporter(); // in production, an exporter to your collector
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const tracer = trace.getTracer("shop");

// All events of one call get the same object.
const spans = new WeakMap();
tracingChannel("kvraft:call").subscribe({
  start(call) {
    // Only the folder goes into the span, because a whole key may be a secret, such as a session's id.
    const attributes = { "db.system.name": "kvraft", "db.collection.name": call.key?.match(/^[^/:]*[/:]/)?.[0] };
    spans.set(call, tracer.startSpan(`kvraft ${call.method}`, { kind: SpanKind.CLIENT, attributes }));
  },
  error(call) {
    spans.get(call)?.setStatus({ code: SpanStatusCode.ERROR, message: call.error?.code });
  },
  asyncEnd(call) {
    spans.get(call)?.end();
  },
});

const kv = await openStore();
await tracer.startActiveSpan("checkout", async (span) => {
  await kv.put("orders/7", "paid");
  await kv.increment("orders/7").catch(() => "that is no number");
  span.end();
});

const [put, increment, checkout] = exporter.getFinishedSpans();
for (const { name, status, duration } of [put, increment]) {
  console.log(
    `checkout > ${name}: ${(duration[0] * 1e3 + duration[1] / 1e6).toFixed(1)} ms, ${status.message ?? "ok"}`,
  );
}
assert.equal(put.parentSpanContext.spanId, checkout.spanContext().spanId);
assert.equal(increment.status.message, "NOT_INTEGER");
await kv.close();
