// Lets the leases of a shared store expire on time, although the store's owner changes. Keep-alives are not in the log,
// so a new leader must give each lease its whole TTL. With short-lived owners, a dead holder's lock would then never
// expire. The owner therefore notes the time of each grant and renewal in a file, before it replies, and the next owner
// counts from there.
//
// The file is never synced. It survives a killed process, and no holder survives a crash of the machine. A lease that
// the file lacks gets its whole TTL, so the file may be deleted at any time.

import { closeSync, ftruncateSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { dirname, join } from "node:path";

import { JOBS, LOCKS, type Granted, type RenewalRecord } from "../../../kvraft/internal.js";
import { readOrEmpty, timeOfDay, type Runtime } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { discard, inheritOwner, isTakenOver } from "../../../storage/index.js";

/** The file is neither a lock nor a socket. It is named like them so that the store's .gitignore hides it too. */
const FILE = "lock-0-leases.sock.log";
/** The file is rewritten when it has this many lines more than twice its leases. */
const SPARE_LINES = 4096;
/** How long a rewrite may block the store on Windows, while another program has the file open. */
const PATIENCE_MS = 500;
/** A line has a lease's id, and then the fields of its `Renewal`. */
const LINE = /^(\d+) (\d+) (\d+)(?: (\d+))?\n/gm;

/** A moment by two clocks that all processes share. */
interface Moment {
  readonly wallMs: number;
  readonly uptimeMs: number;
}

/** The moment from which a lease's TTL counts. Usually it is that of the grant or of the last keep-alive. */
interface Renewal extends Moment {
  /**
   * Set if the moment is no real renewal, but only when an owner first found the lease in the store. The lease has had
   * no keep-alive from then through this election term. `begin` explains why the term matters.
   */
  readonly idleThroughTerm?: number | undefined;
}

export class LeaseLedger implements RenewalRecord {
  readonly #path: string;
  readonly #runtime: Runtime;
  #renewedAt = new Map<Granted["id"], Renewal>();
  #lastMoment: Moment = { wallMs: 0, uptimeMs: 0 };
  /** True from `begin` until `close`. Before `begin`, the log is replayed, whose grants are not new. */
  #hasBegun = false;
  #fd: number | undefined;
  #lines = 0;

  constructor(directory: string, runtime: Runtime) {
    this.#path = join(directory, FILE);
    this.#runtime = runtime;
    for (const [, id, wallMs, uptimeMs, term] of readOrEmpty(this.#path).matchAll(LINE)) {
      const idleThroughTerm = term === undefined ? undefined : Number(term);
      this.#renewedAt.set(Number(id), { wallMs: Number(wallMs), uptimeMs: Number(uptimeMs), idleThroughTerm });
    }
  }

  /**
   * Begins to record, once the log is replayed. `term` must rise by one with each election.
   *
   * A lease without a recorded renewal, such as one from a backup, counts from when an owner first finds it. But the
   * same directory can also be run as a server (`kvraft serve`), which renews leases without writing this file. Such a
   * run shows as a gap in the terms, and after a gap the count for those leases starts again.
   */
  begin(leases: readonly Granted[], term: number): void {
    const known = this.#renewedAt;
    this.#renewedAt = new Map();
    for (const lease of leases) {
      const noted = known.get(lease.id);
      if (noted !== undefined && noted.idleThroughTerm === undefined) {
        // An earlier owner has recorded a real grant or keep-alive.
        this.#renewedAt.set(lease.id, noted);
      } else if (hasHolder(lease)) {
        // No renewal is on record. Continue the previous owner's count if no other leader came in between.
        const since = noted?.idleThroughTerm === term - 1 ? noted : this.#now();
        this.#renewedAt.set(lease.id, { ...since, idleThroughTerm: term });
      }
    }

    this.#hasBegun = true;
    this.#write(() => this.#rewrite());
  }

  /** Returns the time that a lease has left, or Infinity if the ledger cannot tell. */
  remainingMs(lease: Granted): number {
    const then = this.#renewedAt.get(lease.id);
    if (then === undefined || !hasHolder(lease)) return Infinity;
    // Only `begin` can tell whether another leader has served since the line was written, and may have renewed the
    // lease.
    if (then.idleThroughTerm !== undefined && !this.#hasBegun) return Infinity;

    const now = this.#now();
    // The wall clock can be set forward, so the smaller of the two elapsed times counts. If the uptime has fallen, the
    // machine has rebooted, and only the wall clock is of use.
    const byUptime = now.uptimeMs < then.uptimeMs ? Infinity : now.uptimeMs - then.uptimeMs;
    return lease.ttlMs - Math.min(now.wallMs - then.wallMs, byUptime);
  }

  /** The server calls this for each grant and keep-alive. */
  onRenewed({ id }: Granted): void {
    if (!this.#hasBegun) return;
    const now = this.#now();
    this.#renewedAt.set(id, now);
    this.#write(() => {
      const maxLines = 2 * this.#renewedAt.size + SPARE_LINES;
      if (this.#fd === undefined || this.#lines >= maxLines) return this.#rewrite();
      this.#lines++;
      writeFileSync(this.#fd, lineOf([id, now]));
    });
  }

  onEnded({ id }: Granted): void {
    if (this.#hasBegun) this.#renewedAt.delete(id);
  }

  close(): void {
    if (this.#fd !== undefined && this.#renewedAt.size === 0) this.#write(() => discard(this.#path));
    this.#hasBegun = false;
    this.#closeFile();
  }

  #now(): Moment {
    const wallMs = timeOfDay(this.#runtime);
    // Asking for the uptime is a system call, so all renewals of one millisecond share the result.
    if (wallMs !== this.#lastMoment.wallMs) this.#lastMoment = { wallMs, uptimeMs: Math.round(uptime() * 1000) };
    return this.#lastMoment;
  }

  /** A file that misses a renewal would let a lease expire early, so it is given up after any error. */
  #write(write: () => void): void {
    try {
      // This process may no longer be the owner. If it was paused, a process that shares the folder from another
      // virtual machine, and so cannot see this one, may have removed its lock.
      if (isTakenOver(dirname(this.#path))) {
        this.#abandonFile();
      } else {
        write();
      }
    } catch {
      this.#renewedAt.clear();
      this.#closeFile();
      discard(this.#path);
    }
  }

  #rewrite(): void {
    this.#closeFile();
    this.#lines = this.#renewedAt.size;
    if (this.#lines === 0) return discard(this.#path);
    const temporary = `${this.#path}.tmp`;
    discard(temporary);
    this.#fd = retrying.openSync(temporary, "ax", 0o600);
    inheritOwner(temporary);
    writeFileSync(this.#fd, Array.from(this.#renewedAt, lineOf).join(""));
    retrying.renameSync(temporary, this.#path, PATIENCE_MS);
  }

  /** The path may name a successor's file by now, so this owner empties its own through the descriptor. */
  #abandonFile(): void {
    if (this.#fd !== undefined) ftruncateSync(this.#fd);
    this.#closeFile();
  }

  #closeFile(): void {
    if (this.#fd !== undefined) closeSync(this.#fd);
    this.#fd = undefined;
  }
}

/** Whether a process holds the lease and renews it. */
function hasHolder(lease: Granted): boolean {
  const isTtlOfOneKey = lease.isDedicated;
  if (!isTtlOfOneKey) return true;

  // A key's TTL has a holder only if the key is a lock or a job. Other TTLs have their own rules for downtime.
  const onlyKey = lease.keyFrom("") ?? "";
  return onlyKey.startsWith(LOCKS) || onlyKey.startsWith(JOBS);
}

function lineOf([id, { wallMs, uptimeMs, idleThroughTerm }]: readonly [Granted["id"], Renewal]): string {
  return `${id} ${wallMs} ${uptimeMs}${idleThroughTerm === undefined ? "" : ` ${idleThroughTerm}`}\n`;
}
