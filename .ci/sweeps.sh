# The stage "sweep" of .ci/run: the stored plans, seeds on both engines, and seeds in each further mode.
# A plan gives the same run on every Node, and the newest one is the fastest.

# vitest.config.ts explains the flags.
run_sweep() { on_newest node --external-memory-accounted-in-global-limit --initial-old-space-size=1024 dist/tools/cli/main.js sweep "$@"; }

sweep_seeds() { # USUAL DEEP FLAG...
  local count workers
  count=$(by_depth "$1" "$2")
  # Each thread compiles the product anew, and other stages use the other cores.
  workers=$(by_depth 1 "$(nproc)")
  step "sweep: $count seeds from $TEST_SEED, ${*:3}" \
    run_sweep --dir build/sweep --from "$TEST_SEED" --seeds "$count" --workers "$workers" "${@:3}"
}

sweep_mode() { # ENGINE MODE
  case "$2 $1" in
    "nodes raft") sweep_seeds 12 300 --nodes --engine raft ;;
    "nodes paxos") sweep_seeds 5 100 --nodes --engine paxos --check-determinism ;;
    "shards raft") sweep_seeds 15 400 --shards --engine raft ;;
    "shards paxos") sweep_seeds 5 100 --shards --engine paxos --check-determinism ;;
    "fleet raft") sweep_seeds 10 200 --fleet --engine raft ;;
    "fleet paxos") sweep_seeds 3 50 --fleet --engine paxos --check-determinism ;;
  esac
}

stage_sweep() {
  local mode
  need_build
  need_newest
  step "sweep: the stored plans" run_sweep --plans test/tools/sweep/regressions $(by_depth "" --check-determinism)
  sweep_seeds 25 1000 --engine raft
  sweep_seeds 5 100 --engine raft --check-determinism
  sweep_seeds 15 500 --engine paxos
  sweep_seeds 5 100 --engine paxos --check-determinism
  for mode in nodes shards fleet; do for_variants "sweep --$mode" "raft paxos" sweep_mode $mode; done
}
