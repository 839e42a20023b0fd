// Starts the key/value servers of a `simulateStore` run on simulated machines, and finds their leader.

import { DEFAULT_HISTORY_BYTES, startKVServer, type KVServer } from "../kvraft/internal.js";
import { Persister } from "../raft/internal.js";
import { charge, concatBytes, Internal, runToEnd, workDone, type Steps } from "../runtime/index.js";
import { joinChunks, NO_LIMITS, stepsOfEntry, type LogPosition, type Replicated } from "../service/internal.js";
import { startCluster } from "../sim/internal.js";
import type { Cluster, Host, NetObserver, RunRecorder, SimRuntime } from "../sim/internal.js";
import type { MachineMember } from "./machines.js";
import type { Settings } from "./options.js";

const MAX_LOG_BYTES = 1 << 20;
/** Followers that the quorum does not need get their entries with the heartbeats, which saves simulated messages. */
const FOLLOWER_BATCH_MS = 100;

/** The servers of the store. Their storage is in memory, and survives a crash. */
export class Servers {
  readonly cluster: Cluster;
  readonly members: readonly MachineMember[];
  /** The most recently started instance of each server. */
  readonly #started: KVServer[] = [];

  constructor(runtime: SimRuntime, settings: Settings, observer: NetObserver, recorder: RunRecorder | undefined) {
    const persisters: Persister[] = [];
    this.cluster = startCluster(runtime, {
      servers: settings.servers,
      conditions: settings.conditions,
      observer,
      ...(recorder && { recorder }),
      run: (process) => {
        const { me, servers } = process;
        const persister = persisters[me]?.copy() ?? new Persister();
        persisters[me] = persister;
        const server = startKVServer({
          me,
          servers,
          persister,
          runtime: process,
          engine: settings.engine,
          config: { followerBatchMs: FOLLOWER_BATCH_MS },
          maxRaftState: MAX_LOG_BYTES,
          growsWithState: true,
          limits: { ...NO_LIMITS, historyBytes: DEFAULT_HISTORY_BYTES },
          watch: (state) => (recorder === undefined ? state : recorded(state, me, recorder)),
        });
        this.#started[me] = server;
        process.serve(server.service, server.raft.service);
      },
    });
    this.members = this.cluster.machines.map((machine) => ({
      name: `server ${machine.number}`,
      actor: machine.number,
      host: machine.host,
      machine,
      isKeptDown: false,
    }));
  }

  /**
   * Returns the leader that reaches a majority in its term, if there is one. A deposed leader may not know that it is.
   */
  leader(): MachineMember | undefined {
    const awake = this.members.filter(({ machine }) => machine.isOn && !machine.isPaused);
    return awake.find((candidate) => {
      const { isLeader, term } = this.#stateOf(candidate);
      if (!isLeader) return false;
      const reached = awake.filter(({ host }) => !candidate.host.linkTo(host).isCut);
      return 2 * reached.filter((each) => this.#stateOf(each).term === term).length > this.members.length;
    });
  }

  /** Returns the state of each server, or null for those that do not answer this host. */
  statesSeenBy(from: Host): ({ term: number; isLeader: boolean } | null)[] {
    return this.members.map((server) => {
      const { machine, host } = server;
      return machine.isOn && !machine.isPaused && !from.linkTo(host).isCut ? this.#stateOf(server) : null;
    });
  }

  #stateOf({ actor }: MachineMember): { term: number; isLeader: boolean } {
    return (this.#started[actor] as KVServer).raft.getState();
  }
}

/** Wraps a server's state, so that the page can show its keys. */
function recorded<E, R>(state: Replicated<E, R>, server: number, recorder: RunRecorder): Replicated<E, R> {
  function* applyInSteps(entry: E, position: LogPosition): Steps<R> {
    const results = yield* stepsOfEntry(state, entry, position);
    unmetered(() => recorder.apply(server, position.index, position.term, entry));
    return results;
  }
  return {
    apply: (entry, position) => runToEnd(applyInSteps(entry, position)),
    [Internal.applyInSteps]: applyInSteps,
    snapshot: () => state.snapshot(),
    get hasStableSnapshots() {
      return state.hasStableSnapshots ?? false;
    },
    restore: (chunks, index) => {
      const record = (): void =>
        unmetered(() => recorder.restore(server, index, concatBytes(joinChunks(state.snapshot()))));
      const restoring = state.restore(chunks, index);
      // The server handles a rejection itself.
      if (restoring instanceof Promise) {
        restoring.then(record, () => {});
      } else {
        record();
      }
      return restoring;
    },
    [Internal.streamsRestore]: state[Internal.streamsRestore] ?? false,
  };
}

/**
 * Keeps the recorder's work out of the server's work budget. Otherwise the server would yield earlier, and recording
 * would change the run.
 */
function unmetered(record: () => void): void {
  const before = workDone();
  record();
  charge(before - workDone());
}
