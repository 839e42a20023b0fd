/**
 * The rate of the thinnest link that must make progress, in bytes per millisecond. A timeout that covers the transfer
 * of a large message adds the time that the message needs at this rate.
 */
export const MIN_BYTES_PER_MS = 16;
