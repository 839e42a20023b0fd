// The linearizability checker's model of a single key. `stepOf` turns a recorded operation into a step: a condition on
// the key and an effect. `compile` packs one key's steps into arrays, and the search (search.ts) runs them with
// `apply`.
//
// For example, a cas from "a" to "b" becomes a SWAP step if it succeeded, and a DIFFERS step if it was refused.

import { getOrMake } from "../../runtime/index.js";
import { NEVER, type Operation } from "./operations.js";
import { ABSENT, ValueTree } from "./values.js";

// The kinds of steps: what an operation does, given its outcome. The four that only read come first.

/** The key holds `expected`. */
export const READ = 0;
/** The key holds `expected` at `version`. */
export const READ_VERSION = 1;
/** The key does not hold `expected`: a cas that did not swap. */
export const DIFFERS = 2;
/** The key is at `version`: a putif that was refused. */
const AT_VERSION = 3;
/** Sets the key to `value` unconditionally: a put, or a delete for which it is unknown whether the key existed. */
export const WRITE = 4;
/** `value` is appended; creates the key. */
export const APPEND = 5;
/** Requires that the key holds `expected`, and sets it to `value`. */
export const SWAP = 6;
/** The key exists, and is deleted. */
export const REMOVE = 7;
/** Requires that the key is at `version`, and sets it to `value`. The new version is `newVersion`, if that is known. */
export const PUT_IF = 8;

/** Whether the kind only reads the key. */
export const isPure = (kind: number): boolean => kind <= AT_VERSION;
/** Whether the kind compares the key's value with `expected`. */
const comparesValue = (kind: number): boolean =>
  kind === READ || kind === READ_VERSION || kind === DIFFERS || kind === SWAP;
export const countsVersions = (kind: number): boolean =>
  kind === READ_VERSION || kind === AT_VERSION || kind === PUT_IF;

/** A version that no state has, which makes a step impossible. */
const NO_VERSION = -1;
/** The value of `newVersion` for a step that does not report its new version. */
const UNKNOWN = 0;

/** An operation as the search sees it. */
export interface Step {
  readonly operation: Operation;
  readonly kind: number;
  /** The position of the invocation among all events, in time order. */
  readonly call: number;
  /**
   * The position of the return in the same order. NEVER means that the outcome is unknown, so the search may leave the
   * step out.
   */
  readonly ret: number;
  /** The value that the step compares the key with. Here and in `value`, null stands for an absent key. */
  readonly expected: string | null;
  readonly value: string | null;
  readonly version: number;
  readonly newVersion: number;
}

function makeStep(
  operation: Operation,
  kind: number,
  given: Partial<Pick<Step, "expected" | "value" | "version" | "newVersion">>,
): Step {
  const ret = operation.outcome === "ok" || operation.outcome === "fail" ? operation.ret : NEVER;
  const { expected = null, value = null, version = 0, newVersion = UNKNOWN } = given;
  return { operation, kind, call: operation.call, ret, expected, value, version, newVersion };
}

/**
 * Converts a putif. A result that contradicts its own call becomes an AT_VERSION step for `NO_VERSION`, which no order
 * can satisfy.
 */
function putIf(operation: Operation): Step {
  const { value, version } = operation.input as { value: string; version: number };
  if (operation.outcome !== "ok") return makeStep(operation, PUT_IF, { value, version });

  const output = operation.output as { ok: boolean; version: number };
  if (!output.ok) {
    // A refusal reports the stored version, which must differ from the one that the call required.
    return makeStep(operation, AT_VERSION, { version: output.version === version ? NO_VERSION : output.version });
  }

  // A success must report the next version. A new key may start at any version.
  const isNext = version === 0 ? output.version > 0 : output.version === version + 1;
  return isNext
    ? makeStep(operation, PUT_IF, { value, version, newVersion: output.version })
    : makeStep(operation, AT_VERSION, { version: NO_VERSION });
}

/** Converts an operation to a step. Returns undefined if it has no effect: it failed, or is a read without a result. */
export function stepOf(operation: Operation): Step | undefined {
  const { f, input, output, outcome } = operation;
  const isKnown = outcome === "ok";
  if (outcome === "fail" && (f !== "cas" || operation.hasError)) return undefined;
  switch (f) {
    case "get":
      return isKnown ? makeStep(operation, READ, { expected: output as string | null }) : undefined;
    case "read": {
      if (!isKnown) return undefined;
      const read = output as { value: string; version: number } | null;
      return makeStep(operation, READ_VERSION, { expected: read?.value ?? null, version: read?.version ?? 0 });
    }
    case "put":
      return makeStep(operation, WRITE, { value: input as string | null });
    case "append":
      return makeStep(operation, APPEND, { value: input as string });
    case "cas": {
      const [expected, value] = input as readonly [string | null, string | null];
      return outcome === "fail"
        ? makeStep(operation, DIFFERS, { expected })
        : makeStep(operation, SWAP, { expected, value });
    }
    case "delete":
      // `expected` and `value` default to null. So this READ finds the key absent, and this WRITE makes it absent.
      if (isKnown && output === false) return makeStep(operation, READ, {});
      return makeStep(operation, isKnown && output === true ? REMOVE : WRITE, {});
    case "putif":
      return putIf(operation);
    default:
      // The operation involves several keys, or expires a key: see replay.ts.
      return undefined;
  }
}

/** Whether the step may make its key absent. */
export const isDelete = ({ kind, value }: Step): boolean => !isPure(kind) && value === null;

/** The initial state of a search. */
export interface Beginning {
  readonly value: string | null;
  /** The key's version. If the key is absent, its next version will be above this one. */
  readonly version: number;
  /**
   * Whether any key of the store may have been deleted. Versions are never reused, so a new key starts above all
   * deleted versions, at a version that its own history does not reveal. Without deletes it starts at 1.
   */
  readonly hasDeletes: boolean;
}

/**
 * Interns the states of one key as small integers. Without versioned steps, a state is a value. With them, it is a pair
 * of value and version, and all versions above the highest mentioned one count as one.
 *
 * For a key that was created after deletes, the version is "open": only a lower bound, until a step reports it. An
 * absent key keeps the highest version that it had, and its next version is above that.
 */
class States {
  readonly values = new ValueTree();
  readonly versioned: boolean;
  readonly #hasDeletes: boolean;
  readonly #topVersion: number;
  readonly #value: number[] = [];
  readonly #version: number[] = [];
  readonly #isOpen: boolean[] = [];
  readonly #ids: Map<number, number>[] = [];

  constructor(steps: readonly Step[], hasDeletes: boolean) {
    this.#hasDeletes = hasDeletes;
    let top = 0;
    this.versioned = false;
    for (const step of steps) {
      if (countsVersions(step.kind)) {
        this.versioned = true;
        top = Math.max(top, step.version, step.newVersion);
      }
      // Only values that some step compares the key with need ids of their own. All others behave alike (values.ts).
      if (comparesValue(step.kind) && step.expected !== null) this.values.add(step.expected);
    }

    // The tree gives out ids only after it has been frozen.
    this.values.freeze();
    this.#topVersion = top + 1;
  }

  valueOf(state: number): number {
    return this.versioned ? (this.#value[state] as number) : state;
  }

  /** Returns the state's version, or its lower bound if the version is open. */
  versionOf(state: number): number {
    return this.#version[state] as number;
  }

  isOpen(state: number): boolean {
    return this.#isOpen[state] as boolean;
  }

  /** The state after a write that leaves `value`, from `state`. */
  afterWrite(state: number, value: number): number {
    if (!this.versioned) return value;
    const version = this.#version[state] as number;
    if (value === ABSENT) return this.idOf(value, version);
    const isCreated = this.#value[state] === ABSENT;
    return this.idOf(value, version + 1, isCreated ? this.#hasDeletes : this.#isOpen[state]);
  }

  /** Returns the same state with its version fixed at `version` (0 for absent), or -1 if that is impossible. */
  withExactVersion(state: number, version: number): number {
    const value = this.#value[state] as number;
    if (value === ABSENT || version === 0) return value === ABSENT && version === 0 ? state : -1;

    // A fixed version must equal `version`. An open version may be anything from its lower bound up.
    const lowerBound = this.#version[state] as number;
    if (lowerBound === version) return this.#isOpen[state] ? this.idOf(value, version) : state;
    return this.#isOpen[state] && lowerBound < version ? this.idOf(value, version) : -1;
  }

  /** Returns the id of the state with this value and version, and assigns an id if the state is new. */
  idOf(value: number, version: number, isOpen = false): number {
    if (!this.versioned) return value;
    const capped = Math.min(version, this.#topVersion);
    // No step can distinguish versions above the highest mentioned one.
    const open = isOpen && capped < this.#topVersion;
    const ids = (this.#ids[value] ??= new Map<number, number>());
    // The sign tells an open version from the fixed version with the same number.
    const signedVersion = open ? -capped : capped;
    let id = ids.get(signedVersion);
    if (id === undefined) {
      id = this.#value.length;
      ids.set(signedVersion, id);
      this.#value.push(value);
      this.#version.push(capped);
      this.#isOpen.push(open);
    }
    return id;
  }
}

/** The steps on one key, ready for a search: step i is element i of every array. */
export type Problem = Readonly<ReturnType<typeof compile>>;

/** `steps` must be in call order. `free` steps may happen at any time, any number of times: see shrink.ts. */
export function compile(steps: readonly Step[], free: readonly Step[], { value, version, hasDeletes }: Beginning) {
  const all = free.length === 0 ? steps : [...steps, ...free];
  const states = new States(all, hasDeletes);
  const total = all.length;
  const problem = {
    /** Steps [0, size) happen once, or at most once if they never return. Steps [size, total) are free. */
    size: steps.length,
    total,
    kind: new Uint8Array(total),
    call: new Int32Array(total),
    ret: new Int32Array(total),
    /** The ids of the step's `expected` and of the `value` that it writes, or -1 if its kind has no such value. */
    expected: new Int32Array(total).fill(-1),
    written: new Int32Array(total).fill(-1),
    version: new Float64Array(total),
    newVersion: new Float64Array(total),
    /** The text that an APPEND step appends. */
    piece: new Array<string>(total),
    /** Steps of one class have the same effect and outcome, so the search need not try them all (symmetry.ts). */
    classOf: new Int32Array(total),
    classes: 0,
    /** Whether any step is an APPEND. */
    appends: false,
    states,
    initial: states.idOf(states.values.locate(value), version),
  };

  const classes = new Map<string, number>();
  for (let i = 0; i < total; i++) {
    const step = all[i] as Step;
    // Without versions, a successful swap of a value for itself is just a read, which the search need not branch on.
    const isNoOpSwap = !states.versioned && step.kind === SWAP && step.expected === step.value && step.ret !== NEVER;
    problem.kind[i] = isNoOpSwap ? READ : step.kind;
    problem.call[i] = step.call;
    problem.ret[i] = step.ret;
    problem.version[i] = step.version;
    problem.newVersion[i] = step.newVersion;
    problem.piece[i] = step.kind === APPEND ? (step.value as string) : "";
    problem.appends ||= step.kind === APPEND;
    if (comparesValue(step.kind)) problem.expected[i] = states.values.locate(step.expected);
    if (isPure(step.kind)) continue;

    if (step.kind !== APPEND) problem.written[i] = states.values.locate(step.value);
    const name = `${step.kind},${problem.expected[i]},${problem.written[i]},${step.version},${step.newVersion},${problem.piece[i]}`;
    const id = getOrMake(classes, name, () => classes.size);
    problem.classOf[i] = id;
  }
  problem.classes = classes.size;
  return problem;
}

/** Returns the state after step i, or -1 if the step is illegal in `state`. */
export function apply(problem: Problem, i: number, state: number): number {
  const { states } = problem;
  const written = problem.written[i] as number;
  switch (problem.kind[i]) {
    case READ:
      return states.valueOf(state) === problem.expected[i] ? state : -1;
    case READ_VERSION:
      return states.valueOf(state) === problem.expected[i]
        ? states.withExactVersion(state, problem.version[i] as number)
        : -1;
    case DIFFERS:
      return states.valueOf(state) === problem.expected[i] ? -1 : state;
    case AT_VERSION:
      return states.withExactVersion(state, problem.version[i] as number);
    case WRITE:
      return states.afterWrite(state, written);
    case APPEND:
      return states.afterWrite(state, states.values.append(states.valueOf(state), problem.piece[i] as string));
    case SWAP:
      return states.valueOf(state) === problem.expected[i] ? states.afterWrite(state, written) : -1;
    case REMOVE:
      return states.valueOf(state) === ABSENT ? -1 : states.afterWrite(state, ABSENT);
    default: {
      // The only remaining kind is PUT_IF.
      const before = states.withExactVersion(state, problem.version[i] as number);
      if (before < 0) return -1;
      const after = states.afterWrite(before, written);
      const newVersion = problem.newVersion[i] as number;
      return newVersion === UNKNOWN ? after : states.withExactVersion(after, newVersion);
    }
  }
}

/** Whether the value with the id `from` is the value `to`, or the problem's appends may turn it into that. */
export function canBecome(problem: Problem, from: number, to: number): boolean {
  return problem.appends ? problem.states.values.canBecome(from, to) : from === to;
}
