/** The fraction of a full store's reserve that a command may fill. Each kind leaves a part to the next. */
export const ReserveShare = {
  ordinary: 0,
  errorText: 1 / 8,
  finish: 1 / 4,
  longerKey: 3 / 8,
  lease: 1 / 2,
  lock: 3 / 4,
  job: 1,
} as const;
