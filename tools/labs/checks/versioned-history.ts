// The lab tester's record of what the clerks (clients) of a versioned store do. In such a store, a put succeeds only at
// the key's current version. The record is checked in two steps.
//
// A key's versions order its puts, so most mistakes show at once as a contradiction about one version. The test then
// fails at that moment, with a message that names the mistake. When the simulation has ended, the linearizability
// checker judges the order of all operations. Unlike the course's model, it checks the version and the error of a get,
// and takes ErrMaybe as an unknown outcome.

import { getOrMake } from "../../../runtime/index.js";
import { describeData } from "../../../sim/describe.js";
import { HistoryRecorder } from "../../../sim/history.js";
import type { GetResult, PutResult, VersionedClerk } from "../contract-2025.js";
import { type Lab, LabError } from "../lab.js";
import { assertHistory } from "./linearizable.js";

const PUT_RESULTS: readonly unknown[] = ["OK", "ErrNoKey", "ErrVersion", "ErrMaybe"] satisfies PutResult[];

/** Everything that is known about one version of one key. */
interface Version {
  /** The puts that would create this version. `result` is undefined while a put is in flight. */
  readonly puts: { readonly value: string; result?: PutResult }[];
  /** The value that gets have returned with this version. */
  read?: string;
}

const show = (value: unknown): string => describeData(value, 60);

/** The operations of all clerks of one store. Creating it adds the linearizability check to the end of the run. */
export class VersionedHistory {
  /** The number of gets and puts that have begun. */
  operations = 0;
  readonly #lab: Lab;
  readonly #values: HistoryRecorder;
  /**
   * The same operations on a register that holds only the version. `#values` records a put as the checker's `putif`,
   * whose refusal must name the stored version. ErrVersion does not report that version, so this second history checks
   * such a refusal, as a failed compare-and-swap.
   */
  readonly #numbers: HistoryRecorder;
  readonly #versions = new Map<string, Version>();
  readonly #latest = new Map<string, number>();
  #clerks = 0;

  constructor(lab: Lab) {
    this.#lab = lab;
    this.#values = new HistoryRecorder(lab.clock);
    this.#numbers = new HistoryRecorder(lab.clock);
    lab.afterwards.push(() => {
      assertHistory(this.#values.events);
      assertHistory(this.#numbers.events);
    });
  }

  /** Wraps a clerk so that its calls are recorded. The wrapper allows one call at a time. */
  record(clerk: VersionedClerk): RecordedClerk {
    const client = this.#clerks++;
    return new RecordedClerk({
      get: (key) => this.#get(client, clerk, key),
      put: (key, value, version) => this.#put(client, clerk, key, value, version),
    });
  }

  /** Returns the highest version of `key` that any clerk has seen. */
  latest(key: string): number {
    return this.#latest.get(key) ?? 0;
  }

  async #get(client: number, clerk: VersionedClerk, key: string): Promise<GetResult> {
    this.operations++;
    const ofValue = this.#values.invoke(client, "read", key);
    const ofNumber = this.#numbers.invoke(client, "get", versionKey(key));
    const invoked = this.#lab.journal?.invoked(client, "get", key, "");
    const result = await clerk.get(key);
    checkGetResult(key, result);
    const { value, version } = result;
    if (invoked) this.#lab.journal?.returned(invoked, version === 0 ? "ErrNoKey" : `${value} (version ${version})`);
    this.#values.ok(ofValue, version === 0 ? null : { value, version });
    this.#numbers.ok(ofNumber, registerOf(version));
    if (version === 0) return result;
    const known = this.#version(key, version);
    if (known.read !== undefined && known.read !== value) {
      const both = `${show(known.read)} and then ${show(value)}`;
      throw new LabError(`get(${key}) returned ${both}, both as version ${version}`, "versions");
    }
    known.read = value;
    this.#saw(key, version);
    checkVersion(key, version, known);
    return result;
  }

  async #put(client: number, clerk: VersionedClerk, key: string, value: string, version: number): Promise<PutResult> {
    this.operations++;
    const known = this.#version(key, version + 1);
    const put: Version["puts"][number] = { value };
    known.puts.push(put);
    const ofValue = this.#values.invoke(client, "putif", key, { value, version });
    const ofNumber = this.#numbers.invoke(client, "cas", versionKey(key), [registerOf(version), `${version + 1}`]);
    const invoked = this.#lab.journal?.invoked(client, "put", key, `${value} (at version ${version})`);
    const result = await clerk.put(key, value, version);
    if (!PUT_RESULTS.includes(result)) {
      throw new LabError(`put(${key}) returned ${show(result)}, expected one of ${PUT_RESULTS.join(", ")}`);
    }
    if (invoked) this.#lab.journal?.returned(invoked, result);
    if (result === "OK") {
      this.#values.ok(ofValue, { ok: true, version: version + 1 });
      this.#numbers.ok(ofNumber);
      this.#saw(key, version + 1);
    } else if (result === "ErrMaybe") {
      // `info` records an unknown outcome, as in Jepsen.
      this.#values.info(ofValue);
      this.#numbers.info(ofNumber);
    } else {
      if (result === "ErrNoKey") {
        this.#values.ok(ofValue, { ok: false, version: 0 });
      } else {
        this.#values.fail(ofValue);
      }
      this.#numbers.fail(ofNumber);
    }
    put.result = result;
    checkVersion(key, version + 1, known);
    return result;
  }

  #version(key: string, version: number): Version {
    return getOrMake(this.#versions, `${version} ${key}`, () => ({ puts: [] }));
  }

  #saw(key: string, version: number): void {
    this.#latest.set(key, Math.max(version, this.latest(key)));
  }
}

const versionKey = (key: string): string => `version of ${key}`;
const registerOf = (version: number): string | null => (version === 0 ? null : `${version}`);

function checkGetResult(key: string, result: Partial<GetResult> | undefined): void {
  const { err, value, version } = result ?? {};
  const isFound = err === "OK" && typeof value === "string" && Number.isInteger(version) && (version as number) > 0;
  if (isFound || (err === "ErrNoKey" && value === "" && version === 0)) return;
  throw new LabError(
    `get(${key}) returned ${show(result)}, expected { err: "OK", value, version } with a version of at least 1, ` +
      `or { err: "ErrNoKey", value: "", version: 0 }`,
  );
}

/** Exactly one put creates a version, and that put must not report a refusal. */
function checkVersion(key: string, version: number, { puts, read }: Version): void {
  const call = (value: string): string => `put(${key}, ${show(value)}, ${version - 1})`;
  const [winner, second] = puts.filter(({ result }) => result === "OK");
  if (winner && second) {
    const both = `${call(winner.value)} and ${call(second.value)} both returned OK`;
    throw new LabError(`${both}, but a version accepts only one put`, "versions");
  }
  if (read === undefined) return;
  const seen = `get(${key}) returned ${show(read)} as version ${version}`;
  if (winner && winner.value !== read) throw new LabError(`${call(winner.value)} returned OK, but ${seen}`, "versions");
  const writers = puts.filter(({ value }) => value === read);
  if (writers.length === 0) throw new LabError(`${seen}, but no client has called ${call(read)}`, "versions");
  if (writers.every(({ result }) => result === "ErrVersion" || result === "ErrNoKey")) {
    throw new LabError(
      `${call(read)} returned ${writers[0]?.result}, but it took effect: ${seen}. ` +
        `If a resent put is refused, an earlier copy may have been applied, so return ErrMaybe`,
      "maybe",
    );
  }
}

/** A versioned clerk whose calls are recorded, with assertions for tests. */
export class RecordedClerk implements VersionedClerk {
  readonly get: VersionedClerk["get"];
  readonly put: VersionedClerk["put"];

  constructor(calls: Pick<RecordedClerk, "get" | "put">) {
    this.get = calls.get;
    this.put = calls.put;
  }

  /** Reads `key`, which must hold `value`, and `version` if one is given. */
  async check(key: string, value: string, version?: number): Promise<void> {
    const found = await this.get(key);
    if (found.value === value && found.version === (version ?? found.version)) return;
    const actual = found.err === "OK" ? `${show(found.value)} at version ${found.version}` : found.err;
    const expected = version === 0 ? "ErrNoKey" : `${show(value)}${version ? ` at version ${version}` : ""}`;
    throw new LabError(`get(${key}) returned ${actual}, expected ${expected}`, "linearizable");
  }

  /** Calls `put`, which must return one of the `expected` results. */
  async expectPut(key: string, value: string, version: number, ...expected: PutResult[]): Promise<PutResult> {
    const result = await this.put(key, value, version);
    if (expected.includes(result)) return result;
    const message = `put(${key}, ${show(value)}, ${version}) returned ${result}, expected ${expected.join(" or ")}`;
    throw new LabError(message, result === "ErrMaybe" ? "maybe" : "versions");
  }

  /** Stores `value` whatever the key's version is. The first attempt uses `version`. */
  async overwrite(key: string, value: string, version: number): Promise<void> {
    for (let tried = version; ;) {
      const result = await this.put(key, value, tried);
      if (result === "OK") return;
      const found = await this.get(key);
      if (found.value === value && found.version === tried + 1) return;
      if (found.version === tried && result !== "ErrMaybe") {
        const refused = `put(${key}, ${show(value)}, ${tried}) returned ${result}`;
        throw new LabError(`${refused}, although the key is still at version ${tried}`, "versions");
      }
      tried = found.version;
    }
  }
}
