# The stage "windows" of .ci/run: Node for Windows under Wine, in a clone of the last commit.

wine_folder=$scratch/windows

install_wine() {
  install_debian wine wine64 binutils-mingw-w64-x86-64 iproute2 util-linux &&
    micromamba create -y -q -p "$wine_folder/node" --platform win-64 --no-deps -c conda-forge nodejs=20 &&
    git clone --quiet "$top" "$wine_folder/clone" &&
    npm ci --prefix "$wine_folder/clone" --os win32 --cpu x64 --ignore-scripts --no-audit --no-fund &&
    in_wine winecfg -v win10 &&
    add_process_prng
}

# rolldown and TypeScript need this function, which Wine 8 lacks. An older function of Windows does the same.
add_process_prng() {
  local system=$wine_folder/prefix/drive_c/windows/system32
  printf 'EXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$wine_folder/prng.def"
  x86_64-w64-mingw32-ld --shared --entry 0 -o "$system/bcryptprimitives.dll" "$wine_folder/prng.def"
}

# Runs a Windows program in the clone, with loopback as its only network. Under Wine, Node cannot write to a pipe of Linux.
in_wine() ( # PROGRAM ARGUMENT...
  cd "$wine_folder/clone" || exit
  export WINEPREFIX=$wine_folder/prefix WINEPATH=Z:$wine_folder/node WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml='
  export LC_ALL=C.UTF-8
  unset NODE_EXTRA_CA_CERTS
  timeout 1200 unshare --net bash -c 'ip link set lo up && wine "$@"; code=$?; wineserver -k; wineserver -w; exit $code' \
    wine "$@" </dev/null >"$wine_folder/output" 2>&1
  code=$?
  cat "$wine_folder/output"
  exit $code
)

# npm's shims do not work under Wine.
wine_vitest() { in_wine node node_modules/vitest/vitest.mjs run "$@"; }

# Each of these tests also runs on Linux, on two Nodes. So Wine is a further variant, which a part of the files takes.
quick_under_wine() { # SHARD
  count_tests "Wine: test:quick, part $1" wine_vitest --tagsFilter quick --tagsFilter '!slow' --shard "$1"
}

wine_lab() { in_wine node kvraft.cjs lab 2A examples/minimal/raft.ts; }

# A replay's last line has the hash of all its events.
same_run_under_wine() { # FLAG...
  local replay=(node dist/tools/cli/main.js sweep "$@" --replay "$TEST_SEED") verdict
  verdict=$("${replay[@]}" | tail -n 1) && grep hash <<<"$verdict" &&
    diff <(echo "$verdict") <(in_wine "${replay[@]}" | tail -n 1)
}

stage_windows() {
  need_build
  need_newest
  step "Wine, and Node for Windows" install_wine
  step "Wine: the build" in_wine node scripts/build.mjs --package
  for_variants "Wine: test:quick" "1/4 2/4 3/4 4/4" quick_under_wine
  step "Wine: ten seeds of sweep --nodes" in_wine node kvraft.cjs sweep --nodes --from "$TEST_SEED" --seeds 10 --workers 1
  step "Wine: nodes run as on Linux" same_run_under_wine --nodes
  step "Wine: a fleet runs as on Linux" same_run_under_wine --fleet
  count_tests "Wine: lab 2A under vitest" wine_vitest -t 2A
  step "Wine: kvraft lab" exits_with 0 "2A is done" wine_lab
  step "Wine: a durable store and a cluster" in_wine node test/package/smoke/runtimes.mjs
  step "Wine: takeovers of a shared store" in_wine node test/package/smoke/takeovers.mjs 5 "$TEST_SEED"
}
