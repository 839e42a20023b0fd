export const CHOICES = ["Raft", "Paxos"];
export const PREFIX = "votes/";

/** Turns a map of the store's keys and values into the number of votes for each choice. */
export function votesIn(values) {
  return Object.fromEntries(CHOICES.map((choice) => [choice, Number(values.get(PREFIX + choice) ?? 0)]));
}
