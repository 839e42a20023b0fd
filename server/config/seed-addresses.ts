// Parses and validates a client's seeds: the addresses that it first contacts, and from which it learns the members.

import { InvalidArgumentError, mustBe, nonEmpty, integer, optionalFields } from "../../runtime/index.js";
import { withConfigErrors } from "./error.js";
import { nodeId } from "./settings.js";

/** An address at which a client first contacts a cluster: a node, a load balancer or a tunnel. */
export interface SeedAddress {
  /** If given, any other node at this address is refused. Omit it for a load balancer. */
  readonly id?: number | undefined;
  readonly host: string;
  readonly port: number;
}

/** One or more addresses: `"host:port"`, `"host:port,host:port"`, `"1=host:port"`, or a list of strings or objects. */
export type Seeds = string | readonly (string | SeedAddress)[];

const ADDRESS = /^(?:(\d+)\s*=\s*)?(?:\[([^\]]+)\]|([^\s:=/@[\]]+)):(\d+)$/;
const EXPECTED = 'host:port without a scheme, such as "127.0.0.1:7001", or id=host:port';
const fields = optionalFields({ id: nodeId, host: nonEmpty, port: integer(1, 65_535) });

/** Validates the addresses and sorts them by id. @throws ConfigError naming the field. */
export function resolveSeeds(given: unknown): SeedAddress[] {
  return withConfigErrors(() => {
    const list: unknown = typeof given === "string" ? [given] : given;
    if (!Array.isArray(list)) throw mustBe("nodes", "an address or a list of addresses", given);
    const items = list.flatMap((item: unknown) => (typeof item === "string" ? split(item) : [item]));
    if (items.length === 0) throw mustBe("nodes", "at least one address", given);
    const seeds = items.map((item, i) => seedOf(item, `nodes[${i}]`));
    for (const [i, { id, host, port }] of seeds.entries()) {
      const hasSameId = (other: SeedAddress): boolean => id !== undefined && other.id === id;
      const same = seeds.findIndex((other) => hasSameId(other) || (other.host === host && other.port === port));
      if (same === i) continue;
      const what = hasSameId(seeds[same] as SeedAddress) ? `id ${id}` : `address ${host}:${port}`;
      throw new InvalidArgumentError(
        `nodes[${i}] has the same ${what} as nodes[${same}]; each node needs its own`,
        "nodes",
      );
    }
    return seeds.sort((a, b) => (a.id ?? -1) - (b.id ?? -1));
  });
}

function split(text: string): string[] {
  return text.split(",").flatMap((item) => item.trim() || []);
}

function seedOf(item: unknown, field: string): SeedAddress {
  const { id, host, port } = fields(typeof item === "string" ? parse(item, field) : item, field);
  if (port === undefined) throw mustBe(`${field}.port`, "a port from 1 to 65535", port);
  return { id, host: nonEmpty(host, `${field}.host`), port };
}

function parse(text: string, field: string): object {
  const match = ADDRESS.exec(text);
  // A URL may hold a password, which must not appear in an error.
  if (match === null) throw mustBe(field, EXPECTED, text.replace(/.*@/s, "...@"));
  const [, id, host6, host, port] = match;
  return { ...(id !== undefined && { id: Number(id) }), host: host6 ?? host, port: Number(port) };
}
