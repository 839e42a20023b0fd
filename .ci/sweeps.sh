# The stage "sweep" of .ci/run. test/tools/sweep/ci.test.ts checks that it leaves out no mode and no engine.

# Runs COUNT new seeds, which depend on the date. A seed gives the same run on every Node, and the newest one is the fastest.
sweep_today() { # COUNT FLAG...
  step "sweep: $1 seeds of today, ${*:2}" \
    on_newest node dist/tools/cli/main.js sweep --dir "$scratch/sweep" --today --seeds "$@"
}

stage_sweep() {
  local regressions=(--also test/tools/sweep/failed-seeds.txt)
  need_build
  need_newest
  sweep_today 120 --engine raft "${regressions[@]}"
  sweep_today 15 --engine raft --check-determinism
  sweep_today 60 --engine paxos "${regressions[@]}"
  sweep_today 15 --engine paxos --check-determinism
  sweep_today 40 --nodes --engine raft "${regressions[@]}"
  sweep_today 10 --nodes --engine paxos --check-determinism "${regressions[@]}"
  sweep_today 80 --shards --engine raft "${regressions[@]}"
  sweep_today 15 --shards --engine paxos --check-determinism "${regressions[@]}"
  sweep_today 30 --fleet --engine raft "${regressions[@]}"
  sweep_today 8 --fleet --engine paxos --check-determinism "${regressions[@]}"
}
