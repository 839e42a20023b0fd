/** A test takes a tag as an option, and a whole file as a comment in its first line. */
export const TAGS = [
  { name: "slow", description: "Takes half a second or more, so a plain `npm test` leaves it out." },
  { name: "quick", description: "Starts no process, opens no socket and writes no file. For whole files only." },
];
