# The stage "sweep" of .ci/run: the stored plans, then seeds in every mode and on both engines.
# A plan gives the same run on every Node, and the newest one is the fastest.

# vitest.config.ts explains the flags.
run_sweep() { on_newest node --external-memory-accounted-in-global-limit --initial-old-space-size=1024 dist/tools/cli/main.js sweep "$@"; }

sweep_seeds() { # SHALLOW DEEP FLAG...
  local count workers
  count=$(by_depth "$1" "$2")
  # Each thread compiles the product anew, and other stages use the other cores.
  workers=$(by_depth 1 "$(nproc)")
  step "sweep: $count seeds from $TEST_SEED, ${*:3}" \
    run_sweep --dir build/sweep --from "$TEST_SEED" --seeds "$count" --workers "$workers" "${@:3}"
}

stage_sweep() {
  need_build
  need_newest
  step "sweep: the stored plans" run_sweep --plans test/tools/sweep/regressions $(by_depth "" --check-determinism)
  sweep_seeds 25 1000 --engine raft
  sweep_seeds 5 100 --engine raft --check-determinism
  sweep_seeds 15 500 --engine paxos
  sweep_seeds 5 100 --engine paxos --check-determinism
  sweep_seeds 12 300 --nodes --engine raft
  sweep_seeds 5 100 --nodes --engine paxos --check-determinism
  sweep_seeds 15 400 --shards --engine raft
  sweep_seeds 5 100 --shards --engine paxos --check-determinism
  sweep_seeds 10 200 --fleet --engine raft
  sweep_seeds 3 50 --fleet --engine paxos --check-determinism
}
