// The two version numbers under which a server applies its log.
//
// During a rolling upgrade, servers of two releases apply the same log, and must reach the same state. So new behaviour
// begins at a *version entry* in the log, and not when a server restarts. The leader proposes that entry once all
// servers support it (../upgrader.ts).
//
// - The *cluster version* says which entries and snapshot fields kvraft itself may write.
// - `rules` is the state machine's version, and says how that machine applies commands.
//
// Neither ever decreases. A server that meets a version that it does not support stops, because it would diverge.

import { Internal, InvariantError, type Steps } from "../../../runtime/index.js";
import { splitClusterTag } from "../../entries.js";
import type { StateMachine } from "../../state-machine.js";
import { FIRST_CLUSTER_VERSION, type Versions } from "../../versions.js";

/** The machine version of a log that has no version entry yet. */
export const UNVERSIONED = 0;

export const UPGRADE_ADVICE = "run the release that the others run";

export class VersionsInForce {
  readonly #stateMachine: StateMachine<never, unknown>;
  readonly #newest: Versions;
  #clusterVersion = FIRST_CLUSTER_VERSION;
  #rules = UNVERSIONED;

  /** `newest` has the highest versions that this server and the program's state machine support. */
  constructor(stateMachine: StateMachine<never, unknown>, newest: Versions) {
    this.#stateMachine = stateMachine;
    // kvraft's own state machines, such as the key/value store, have no numbers of their own.
    this.#newest = stateMachine.followsClusterVersion ? { ...newest, rules: newest.cluster } : newest;
  }

  get clusterVersion(): number {
    return this.#clusterVersion;
  }

  get rules(): number {
    return this.#rules;
  }

  /** Both versions, as a snapshot stores them. */
  get stored(): Versions {
    return { cluster: this.#clusterVersion, rules: this.#rules };
  }

  /** Applies the version entry at log index `index`. */
  *raise(entry: readonly unknown[], index: number): Steps {
    const wanted = versionsIn(entry);
    this.checkSupported(wanted, `entry ${index}`);
    const next = {
      cluster: Math.max(this.#clusterVersion, wanted.cluster),
      rules: Math.max(this.#rules, wanted.rules),
    };

    // The state machine may have to convert its data first. That can take long, so it may pause for the event loop.
    const conversion = this.#stateMachine[Internal.prepareRules]?.(this.#rulesOf(next));
    if (conversion) yield* conversion;
    this.adopt(next);
  }

  /** Puts the versions of an entry or a snapshot into force, and tells the state machine. */
  adopt(versions: Versions): void {
    this.#clusterVersion = versions.cluster;
    this.#rules = this.#rulesOf(versions);
    this.#stateMachine[Internal.onClusterVersion]?.(this.#clusterVersion);
    this.#stateMachine.onRules?.(this.#rules);
  }

  /** Throws unless this server supports both versions. `source` names the entry or snapshot that asks for them. */
  checkSupported({ cluster, rules }: Versions, source: string): void {
    const newest = this.#newest;
    if (cluster > newest.cluster) throw unsupported(source, `cluster version ${cluster}`, newest.cluster);
    if (rules > newest.rules) throw unsupported(source, `state machine version ${rules}`, newest.rules);
  }

  /** A state machine that follows the cluster version begins to do so at the log's first version entry. */
  #rulesOf({ cluster, rules }: Versions): number {
    return rules > UNVERSIONED && this.#stateMachine.followsClusterVersion ? cluster : rules;
  }
}

/** Reads a version entry: its kind, a tag with the cluster version unless that is 1, and the machine version. */
function versionsIn([_kind, ...fields]: readonly unknown[]): Versions {
  const [cluster, [rules]] = splitClusterTag(fields);
  return { cluster, rules: rules as number };
}

function unsupported(source: string, needed: string, highest: number): InvariantError {
  return new InvariantError(`${source} needs ${needed}, and this server supports up to ${highest}; ${UPGRADE_ADVICE}`);
}
