// The parts of prom-client that a node uses. Its index also loads a push gateway client, node:cluster and
// OpenTelemetry.

import type * as Prom from "prom-client";
// @ts-expect-error -- Only the index has types.
import counter from "prom-client/lib/counter.js";
// @ts-expect-error -- Only the index has types.
import gauge from "prom-client/lib/gauge.js";
// @ts-expect-error -- Only the index has types.
import histogram from "prom-client/lib/histogram.js";
// @ts-expect-error -- Only the index has types.
import registry from "prom-client/lib/registry.js";

export const Counter = counter as typeof Prom.Counter;
export const Gauge = gauge as typeof Prom.Gauge;
export const Histogram = histogram as typeof Prom.Histogram;
export const Registry = registry as typeof Prom.Registry;

export type Counter<Label extends string = string> = Prom.Counter<Label>;
export type Gauge<Label extends string = string> = Prom.Gauge<Label>;
export type Histogram<Label extends string = string> = Prom.Histogram<Label>;
export type Registry = Prom.Registry;
export type { LabelValues } from "prom-client";

/** Removes all samples of a gauge. `reset` alone would give a gauge without labels a sample of 0. */
export function clearSamples(metric: Gauge): void {
  metric.reset();
  metric.remove({});
}
