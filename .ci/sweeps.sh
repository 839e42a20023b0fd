# The stage "sweep" of .ci/run: the stored plans, then new seeds in every mode and on both engines.
# A plan gives the same run on every Node, and the newest one is the fastest.

# vitest.config.ts explains the flags.
run_sweep() { on_newest node --external-memory-accounted-in-global-limit --initial-old-space-size=1024 dist/tools/cli/main.js sweep "$@"; }

# Each commit sweeps new seeds. They derive from its files, so a run can be repeated, also after a rebase.
commit_seed() { echo $((16#$(git rev-parse 'HEAD^{tree}' | cut -c1-10))); }

sweep_seeds() { # SHALLOW DEEP FLAG...
  local count workers
  count=$(by_depth "$1" "$2")
  # Each thread compiles the product anew, which costs more than a few seeds do.
  workers=$(by_depth 1 "$(nproc)")
  step "sweep: $count seeds from $(commit_seed), ${*:3}" \
    run_sweep --dir "$scratch/sweep" --from "$(commit_seed)" --seeds "$count" --workers "$workers" "${@:3}"
}

stage_sweep() {
  need_build
  need_newest
  step "sweep: the stored plans" run_sweep --plans test/tools/sweep/regressions $(by_depth "" --check-determinism)
  sweep_seeds 6 120 --engine raft
  sweep_seeds 1 15 --engine raft --check-determinism
  sweep_seeds 3 60 --engine paxos
  sweep_seeds 1 15 --engine paxos --check-determinism
  sweep_seeds 1 40 --nodes --engine raft
  sweep_seeds 1 10 --nodes --engine paxos --check-determinism
  sweep_seeds 2 80 --shards --engine raft
  sweep_seeds 1 15 --shards --engine paxos --check-determinism
  sweep_seeds 1 30 --fleet --engine raft
  sweep_seeds 1 8 --fleet --engine paxos --check-determinism
}
