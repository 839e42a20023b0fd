// `kvraft leases`, which lists a store's leases with their owners, TTLs and keys, or revokes one.

import type { Command } from "commander";

import type { Int64 } from "../../../kvraft/internal.js";
import type { SharedLeaseRow } from "../../../kvraft/survey.js";
import { integer, InvalidArgumentError, setting, visibleJson } from "../../../runtime/index.js";
import { count } from "../../../server/health/figures.js";
import { readFlags, type Texts } from "../command.js";
import type { CommandResult } from "../options.js";
import { addStoreActions, type StoreContext } from "../store-options.js";
import type { Outside } from "../outside.js";
import { table } from "../table.js";
import { checkArguments } from "../value.js";
import { durationCell, nameCell } from "./cells.js";
import { readableParts, surveyorOf } from "./reading.js";

const leasesFlags = { limit: setting(integer(1), 1000, "<n>", "maximum number of leases to print") };

const FOOTER = `
  kvraft leases list [PREFIX]   the leases that hold a key with this prefix; without one, also the empty leases
  kvraft leases revoke ID       end a lease and delete its keys; this takes the right to write all of them

A key with its own TTL, and a lock, have no lease in this list. Delete their key to end them.
`;

type Request = { readonly prefix: string } | { readonly revoke: Int64 };

interface ListedLease {
  /** Decimal text, because etcd's clients choose ids of 64 bits. */
  readonly id: string;
  /**
   * The user that opened the lease, or "" if it was opened with the nodes' own credentials. Null means that it is
   * unknown, or hidden from this caller.
   */
  readonly owner: string | null;
  readonly ttlMs: number;
  readonly remainingMs: number;
  keys: number;
  readonly firstKey: string | null;
}

/** Adds `kvraft leases`. */
export function leasesCommand(program: Command, outside: Outside): void {
  const action = (context: StoreContext, request: Request, texts: Texts): Promise<CommandResult> =>
    "revoke" in request
      ? revoke(context, request.revoke)
      : list(context, request.prefix, readFlags(leasesFlags, texts).limit, outside);
  const add = addStoreActions(program, outside, outside.err);
  add("leases", action, leasesFlags, parse, FOOTER);
}

async function parse(args: readonly string[]): Promise<Request> {
  checkArguments(args);
  const [action = "list", operand = ""] = args;
  if (action === "list") return { prefix: operand };
  if (action !== "revoke") {
    throw new InvalidArgumentError(`leases: unknown action ${visibleJson(action)}; use list or revoke`);
  }
  const id = /^-?\d+$/.test(operand) ? BigInt(operand) : 0n;
  if (id === 0n || BigInt.asIntN(64, id) !== id) {
    throw new InvalidArgumentError(
      `leases revoke: ${visibleJson(operand)} is not a lease's id; copy one from the list of leases`,
    );
  }
  return { revoke: Number.isSafeInteger(Number(id)) ? Number(id) : id };
}

async function revoke(context: StoreContext, id: Int64): Promise<CommandResult> {
  const revoked = await surveyorOf(context).revoke(id);
  return {
    json: { id: String(id), revoked },
    text: revoked ? `revoked lease ${id}` : `no lease ${id}`,
    isNo: !revoked,
  };
}

async function list(context: StoreContext, prefix: string, limit: number, outside: Outside): Promise<CommandResult> {
  const readable = await readableParts(context, [prefix], outside);
  const surveyor = surveyorOf(context);
  const walks = [
    ...readable.map((part) => surveyor.leases(part)),
    ...(prefix === "" ? readable.slice(0, 1).map((part) => surveyor.emptyLeases(part)) : []),
  ];
  const { leases, more } = await collect(walks, limit);
  const rows = leases.map(({ id, owner, ttlMs, remainingMs, keys, firstKey }) => [
    id,
    owner === "" ? "(nodes' credentials)" : nameCell(owner ?? "-"),
    durationCell(ttlMs),
    durationCell(remainingMs),
    count(keys),
    nameCell(firstKey ?? "-"),
  ]);
  const headings = ["lease", "owner", "ttl", "left", "keys", "first key"];
  const lines = [table([headings, ...rows]), ...(more ? ["there are more; name a prefix, or raise --limit"] : [])];
  return { json: { readable, leases, more }, text: rows.length === 0 ? "no leases" : lines.join("\n") };
}

/** A lease with keys below several prefixes appears in the walk of each. */
async function collect(
  walks: readonly AsyncIterable<readonly SharedLeaseRow[]>[],
  limit: number,
): Promise<{ leases: ListedLease[]; more: boolean }> {
  const found = new Map<Int64, ListedLease>();
  let more = false;
  for (const walk of walks) {
    for await (const rows of walk) {
      for (const [id, ttlMs, remainingMs, keys, firstKey, owner] of rows) {
        const known = found.get(id);
        if (known !== undefined) {
          known.keys += keys;
        } else if (found.size < limit) {
          found.set(id, { id: String(id), owner, ttlMs, remainingMs, keys, firstKey });
        } else {
          more = true;
        }
      }
    }
  }
  return { leases: [...found.values()], more };
}
