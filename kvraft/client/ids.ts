import { randomBytes, type Random, type Runtime } from "../../runtime/index.js";

/** The random bytes in a lease id, which must fit into the 53 bits of a safe integer. */
const LEASE_BYTES = 7;

/** Generates an unguessable lease id, because a client that knows the id can attach keys to the lease. */
export function newLeaseId(runtime: Runtime): number {
  const bytes = randomBytes(runtime, LEASE_BYTES);
  let number = (bytes[0] as number) % 16;
  for (let i = 1; i < LEASE_BYTES; i++) number = number * 256 + (bytes[i] as number);
  return number + 1;
}

/** Generates ten random letters and digits. Two small numbers convert to a string faster than one large number. */
export function randomName(random: Random): string {
  const half = (): string => random.int(36 ** 4, 36 ** 5 - 1).toString(36);
  return half() + half();
}
