// The fault model of the simulated network: a link's latency, loss and duplication, and what they do to one message.

import { InvalidArgumentError, mustBe, number, positive, optionalFields } from "../../runtime/index.js";

/**
 * The conditions of a link. Rates are probabilities from 0 to 1. Times are in ms and are sampled uniformly from their
 * ranges.
 */
export interface LinkConditions {
  /** The one-way latency. */
  readonly delayMs: readonly [min: number, max: number];
  /** The probability that a message is lost. */
  readonly loss: number;
  /** The probability that a message is delayed by `slowMs`, so that later messages overtake it. */
  readonly slow: number;
  readonly slowMs: readonly [min: number, max: number];
  /** The probability that a message is delayed by `lateMs`, so that it is stale when it arrives. */
  readonly late: number;
  readonly lateMs: readonly [min: number, max: number];
  /** The probability that a request is delivered a second time, after a further delay. */
  readonly duplicate: number;
  readonly duplicateMs: readonly [min: number, max: number];
  /** How long a caller waits before its call fails, if the request or the reply was lost. */
  readonly noticeMs: readonly [min: number, max: number];
  /** The bandwidth that all messages on the link share. Default: no limit. 1 Mbit/s is 125 bytes per millisecond. */
  readonly bytesPerMs?: number;
}

/** The conditions of a healthy network: one or two milliseconds of latency and no loss. */
export const quietConditions: LinkConditions = {
  delayMs: [1, 2],
  loss: 0,
  slow: 0,
  slowMs: [0, 0],
  late: 0,
  lateMs: [0, 0],
  duplicate: 0,
  duplicateMs: [0, 0],
  noticeMs: [50, 100],
};

function checkRange(value: unknown, field: string): readonly [min: number, max: number] {
  const [min, max] = Array.isArray(value) && value.length === 2 ? (value as unknown[]) : [];
  if (typeof min === "number" && typeof max === "number" && min >= 0 && min <= max) return [min, max];
  throw mustBe(field, "a range of milliseconds, [min, max]", value);
}

const checkRate = number(0, 1);

const checkFields = optionalFields({
  delayMs: checkRange,
  loss: checkRate,
  slow: checkRate,
  slowMs: checkRange,
  late: checkRate,
  lateMs: checkRange,
  duplicate: checkRate,
  duplicateMs: checkRange,
  noticeMs: checkRange,
  bytesPerMs: positive(Infinity),
});

/** Validates the conditions that a user has given. @throws InvalidArgumentError */
export function checkConditions(value: unknown, field: string): Partial<LinkConditions> {
  const conditions = checkFields(value, field);
  for (const rate of ["slow", "late"] as const) {
    if (!conditions[rate] || conditions[`${rate}Ms`] !== undefined) continue;
    throw new InvalidArgumentError(`${field}.${rate} delays no message without ${rate}Ms; set that range too`, field);
  }
  return conditions;
}

/** Maps `fraction`, a number in [0, 1), to the corresponding point of a range. */
export function within([min, max]: readonly [number, number], fraction: number): number {
  return min + fraction * (max - min);
}

/** The outcome of one message. It is decided at send time, and every message consumes the same amount of randomness. */
export interface Delivery {
  readonly isLost: boolean;
  readonly delayMs: number;
  /** If not 0, a duplicate arrives this many ms after the original. */
  readonly duplicateMs: number;
  /** If the message is lost, the caller finds out after this many ms. */
  readonly noticeMs: number;
}

/**
 * Derives a message's outcome from three random numbers in [0, 1): `place` picks the latency, `luck` the fault, and
 * `extent` the fault's delay. Removing a fault changes how the numbers are interpreted, but not which message gets
 * which numbers.
 */
export function deliveryOf(conditions: LinkConditions, place: number, luck: number, extent: number): Delivery {
  const { loss, slow, late } = conditions;
  let delayMs = within(conditions.delayMs, place);
  if (luck < loss) return { isLost: true, delayMs, duplicateMs: 0, noticeMs: within(conditions.noticeMs, place) };
  if (luck < loss + late) {
    delayMs += within(conditions.lateMs, extent);
  } else if (luck < loss + late + slow) {
    delayMs += within(conditions.slowMs, extent);
  }
  const isTwice = luck >= 1 - conditions.duplicate;
  const duplicateMs = isTwice ? Math.max(0.001, within(conditions.duplicateMs, extent)) : 0;
  return { isLost: false, delayMs, duplicateMs, noticeMs: 0 };
}
