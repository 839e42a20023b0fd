# Installs the package as its users do, for the stages "package", "libraries", "apps" and "deploy" of .ci/run.

# Node 20 parses these certificates at every start, which triples its start time. Only installs need them.
in_folder() { # NAME COMMAND...
  (cd "$scratch/$1" && NODE_EXTRA_CA_CERTS= "${@:2}")
}

in_app() { in_folder app "$@"; }

pin_dependencies() { node "$top/.ci/pin-dependencies.mjs" "$@"; }

# A global install and a student's new project have no lock file, so they take no version that is younger than this.
# Raise it if kvraft needs a younger one.
PUBLISHED_BEFORE=2026-12-31

# Installs a project by its bun.lock, and adds kvraft. Bun installs large packages in a fraction of npm's time.
# The stage "apps" tests each package manager.
add_package() ( # FOLDER
  cd "$scratch/$1" && with_tools bun install --frozen-lockfile --ignore-scripts &&
    pin_dependencies . && with_tools bun add --ignore-scripts "$scratch"/kvraft-*.tgz
)

install_packed() {
  # Packing writes this file anew, and the stage "package" compares the two.
  cp THIRD-PARTY-NOTICES.md "$scratch/" || return
  npm pack --silent --pack-destination "$scratch" || return
  mkdir -p "$scratch/app" && cp "$top"/test/package/smoke/* "$scratch/app/" || return
  node .ci/readme-block.mjs "Use it in Node" js >"$scratch/app/readme-node.mjs" || return
  node .ci/readme-block.mjs "Write your own harness" js >"$scratch/app/readme-test.mjs" || return
  node .ci/readme-block.mjs "Run a service" js docs/use/simulated-cluster.md >"$scratch/app/server.mjs" || return
  node .ci/readme-block.mjs "Test the service" js docs/use/simulated-cluster.md >"$scratch/app/tickets.test.mjs" || return
  node .ci/readme-block.mjs "Run a function" js docs/use/simulated-cluster.md >"$scratch/app/faults.test.mjs" || return
  node .ci/readme-block.mjs "labrpc, Raft and the Clerk" js docs/use/layers.md >"$scratch/app/api.mjs" || return
  node .ci/readme-block.mjs "Raft alone" js docs/use/layers.md >"$scratch/app/raft-alone.mjs" || return
  node .ci/readme-block.mjs "Restore a snapshot" js docs/use/layers.md >"$scratch/app/raft-restart.mjs" || return
  node .ci/readme-block.mjs "Shut down" js docs/use/layers.md >"$scratch/app/teardown.mjs" || return
  node .ci/readme-block.mjs "A unit test" js docs/use/unit-tests.md >"$scratch/app/unit-test.mjs" || return
  node .ci/readme-block.mjs "Time in a test" js docs/use/unit-tests.md >"$scratch/app/timed-test.mjs" || return
  node .ci/readme-block.mjs "In your own program" js docs/use/cluster.md >"$scratch/app/three-nodes.mjs" || return
  node .ci/readme-block.mjs "Locks that survive crashes" js docs/use/locks-and-jobs.md >"$scratch/app/lock.mjs" || return
  node .ci/readme-block.mjs "Live settings" js docs/use/services.md >"$scratch/app/live-settings.mts" || return
  node .ci/readme-block.mjs "A real cluster" bash docs/use/cluster.md >"$scratch/app/cluster.sh" || return
  node .ci/readme-block.mjs "The command line against it" bash docs/use/cluster.md >"$scratch/app/commands.sh" || return
  node .ci/readme-block.mjs "A complete example" js docs/use/your-protocol.md >"$scratch/app/protocol.mjs" || return
  node .ci/readme-block.mjs "A complete example" text docs/use/your-protocol.md >"$scratch/app/protocol.txt" || return
  node .ci/readme-block.mjs "The example" text docs/use/paxos-groups.md >"$scratch/app/paxos-groups-example.txt" || return
  (cd "$scratch/app" && pin_dependencies . && npm install --ignore-scripts --no-audit --no-fund "$scratch"/kvraft-*.tgz)
}

install_examples() {
  cp -R "$top/test/package/examples" "$scratch/" && cp "$top"/examples/*.mjs "$scratch/examples/" && add_package examples
}

in_adapters() { in_folder adapters "$@"; }

install_adapters() { cp -R "$top/test/package/adapters" "$scratch/" && add_package adapters; }

in_libraries() { in_folder libraries "$@"; }

install_libraries() { cp -R "$top/test/package/libraries" "$scratch/" && add_package libraries; }

shop() { in_libraries node node_modules/kvraft/examples/shop/check.mjs "$@"; }

in_runners() { in_folder runners "$@"; }

# This project has no "type" and no configuration, as a new CommonJS application has none.
install_runners() { cp -R "$top/test/package/runners" "$scratch/" && add_package runners; }

# An install in this folder must have printed no warning about scripts or deprecated packages, and brought only the
# packages that pin_dependencies has named.
is_quiet_install() { # LOG
  lacks scripts "$1" && lacks deprecated "$1" &&
    diff <(LC_ALL=C ls node_modules) <(node -p '["kvraft", ...Object.keys(require("./package.json").overrides)].sort().join("\n")')
}

installs_quietly() {
  mkdir -p "$scratch/quiet" && pin_dependencies "$scratch/quiet" || return
  (cd "$scratch/quiet" && npm install --no-audit --no-fund "$scratch"/kvraft-*.tgz 2>&1 | tee npm.log && is_quiet_install npm.log)
}

# Creates a project with a copy of the installed package, deletes that copy, and installs the project in another folder.
hand_in() {
  local student=$scratch/student grader=$scratch/grader
  mkdir -p "$student" && cp -R "$scratch/app/node_modules" "$student/" || return
  (cd "$student" && node node_modules/kvraft/kvraft.cjs lab init my-raft) || return
  (cd "$student/my-raft" && npm install --package-lock-only --before $PUBLISHED_BEFORE --no-audit --no-fund) || return
  mv "$student/my-raft" "$grader" && rm -rf "$student" || return
  (
    cd "$grader" && lacks '"resolved": "http' package-lock.json && npm install --no-audit --no-fund && npm run check &&
      exits_with 1 "sent no RequestVote" npx --no-install kvraft lab 2A
  )
}

# The packages pnpm, bun and deno would only run a script that picks these binaries.
# None of these has a dependency with a range of versions, so they need no lock file.
install_tools() {
  npm install --silent --prefix "$scratch/tools" --ignore-scripts --no-audit --no-fund esbuild@0.28.2 "npm@$NEWEST_NPM" \
    @yarnpkg/cli-dist@4.19.0 @pnpm/exe.linux-x64@12.31.0 @oven/bun-linux-x64@1.5.0 @deno/linux-x64-glibc@2.9.6 typescript@5.9.3
}

# The bundle runs in a folder without node_modules, as in a container image.
runs_bundled() { # FORMAT EXTENSION
  local bundle=$scratch/bundles/embedded.$2
  in_app "$scratch/tools/node_modules/.bin/esbuild" embedded.mjs --bundle --platform=node --format="$1" --outfile="$bundle" &&
    (cd "$scratch/bundles" && timeout 120 node "$bundle")
}

# Installs the package with the Dockerfile's command, and the tools that check deploy/, all into one folder.
install_deployment() {
  local to=$scratch/deployment install
  install=$(sed -n 's/^RUN \(npm install .*\) \/tmp\/package\/\*.tgz$/\1/p' deploy/docker/Dockerfile)
  # shellcheck disable=SC2086 -- the words of a command
  npm_config_prefix=$to npm_config_before=$PUBLISHED_BEFORE $install "$scratch"/kvraft-*.tgz yaml@2.9.1 || return
  type -P systemd-analyze >/dev/null || install_debian systemd || return
  micromamba create -y -q -p "$to/compose" -c conda-forge docker-compose || return
  ln -s "$to/compose/bin/docker-compose" "$to/bin/" || return
  type -P promtool >/dev/null || (cd "$to" && unpack_promtool)
}

# The package is only unpacked, because installing it would start a server. Newer systems have promtool in a package of its own.
unpack_promtool() {
  download() { apt_get download promtool 2>/dev/null || apt_get download prometheus; }
  download || { apt_get update && download; } || return
  dpkg -x prom*.deb prometheus && ln -s "$PWD/prometheus/usr/bin/promtool" bin/
}

# The image has the newest Node.
deployed() { on_newest node test/deploy/check.mjs "$1" "$scratch/deployment"; }

# Runs a copy of the partition script in the current folder, with the manual's command. EDIT is a script for sed.
run_partition_copy() ( # EXAMPLES [EDIT]
  trap 'rm -f faults.mts' EXIT
  command=$(node "$top/.ci/readme-block.mjs" "Partitions and restarts" sh docs/use/layers.md) || exit
  sed "${2:-}" "$1/partition.ts" >faults.mts || exit
  npm_config_yes=true npm_config_before=$PUBLISHED_BEFORE timeout 300 bash -c "$command"
)

# This is TypeScript 7. The `tsc` in node_modules/.bin is version 6, which takes five times as long.
strict_tsc() { # ARGUMENT...
  "$top/node_modules/typescript/bin/tsc" --ignoreConfig --strict --target es2023 --module nodenext \
    --types node --typeRoots "$top/node_modules/@types" "$@"
}

# Compiles a copy of the example, because Node 20 runs no TypeScript, and with it the other uses of `rsm`.
run_typed_ledger() {
  cp node_modules/kvraft/examples/ledger.mts . || return
  strict_tsc --outDir typed-ledger ledger.mts rsm-types.mts || return
  timeout 120 node typed-ledger/ledger.mjs
}

# Each example checks its own result.
run_examples() {
  local examples=("$top"/examples/*.mjs)
  runs_all "${examples[@]##*/}"
}
