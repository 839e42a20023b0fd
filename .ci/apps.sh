# Installs the package by the lines that the manual prints, and runs it on other runtimes and in Next.js, for the stage "apps".

# Yarn reads none of npm's settings, and behaves differently on a CI server.
configure_yarn() {
  YARN_NPM_REGISTRY_SERVER=$(npm config get registry)
  export YARN_NPM_REGISTRY_SERVER YARN_GLOBAL_FOLDER=$scratch/caches/yarn YARN_ENABLE_TELEMETRY=false
  export YARN_ENABLE_HARDENED_MODE=false YARN_ENABLE_IMMUTABLE_INSTALLS=false
}

in_project() { # NAME COMMAND...
  (cd "$scratch/projects/$1" && "${@:2}")
}

# Runs a command on the newest Node, with the tools of install_tools in place of the machine's.
with_tools() {
  local tools=$scratch/tools/node_modules
  PATH=$tools/.bin:$tools/@pnpm/exe.linux-x64:$tools/@oven/bun-linux-x64/bin:$tools/@deno/linux-x64-glibc:$PATH \
    XDG_CACHE_HOME=$scratch/caches XDG_DATA_HOME=$scratch/caches BUN_INSTALL_CACHE_DIR=$scratch/caches/bun \
    npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false DO_NOT_TRACK=1 DENO_NO_UPDATE_CHECK=1 \
    on_newest "$@"
}

# Makes what the manual calls /path/to/kvraft: a clone of the last commit, with the tarball in it.
clone_for_installs() {
  git clone --quiet --depth 1 "file://$top" "$scratch/kvraft" && cp "$scratch"/kvraft-*.tgz "$scratch/kvraft/" || return
  # On GitHub the commit has no branch, and pnpm and Yarn look for one.
  git -C "$scratch/kvraft" checkout --quiet -B main
}

# Prints the manual's install lines of one kind, "git" or "tarball".
install_lines() { # KIND
  local heading="From a tarball"
  if [ "$1" = git ]; then heading="From a git URL"; fi
  node "$top/.ci/readme-block.mjs" "$heading" bash docs/use/install.md
}

# Runs a line in a new project. Only the path changes, and git takes the clone for the example's URL.
installs_by() { # PROJECT LINE
  local folder=$scratch/projects/$1
  mkdir -p "$folder" && cp "$top"/test/package/smoke/* "$folder/" || return
  echo '{ "private": true, "type": "module" }' >"$folder/package.json"
  pin_dependencies "$folder" "${2%% *}" || return
  echo "$2"
  GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 \
    GIT_CONFIG_KEY_0="url.file://$scratch/kvraft.insteadOf" GIT_CONFIG_VALUE_0=https://git.example/kvraft.git \
    with_tools in_project "$1" timeout 900 bash -euc "${2//\/path\/to\//$scratch/}" 2>&1 | tee "$folder/install.log"
}

# Under Plug'n'Play, only Yarn can find the package.
imports_in() { # PROJECT
  local runner=()
  if [[ $1 = yarn-* ]]; then runner=(yarn); fi
  with_tools in_project "$1" "${runner[@]}" node --input-type=module --eval \
    'import { openStore } from "kvraft/server"; await (await openStore()).close();'
}

managers_of() { install_lines "$1" | cut -d ' ' -f 1; }

# Has two steps for the line of a package manager, whose project is named like npm-git.
install_with() { # MANAGER KIND
  step "$1-$2: the manual's install line" installs_by "$1-$2" "$(install_lines "$2" | grep "^$1 ")"
  step "$1-$2: the package works" imports_in "$1-$2"
}

takeovers_on() { # RUNTIME
  local name="takeovers of a shared store"
  case $1 in
    oldest) step "$name on the oldest Node" in_project npm-tarball timeout 600 node takeovers.mjs 8 "$TEST_SEED" ;;
    bun) step "$name on Bun" with_tools in_project bun-tarball timeout 600 bun takeovers.mjs 8 "$TEST_SEED" ;;
    deno) step "$name on Deno" with_tools in_project npm-tarball timeout 600 deno run -A takeovers.mjs 8 "$TEST_SEED" ;;
  esac
}

# `pnpm import` takes the versions of package-lock.json.
pnpm_works_in_a_clone() {
  git clone --quiet "$scratch/kvraft" "$scratch/projects/pnpm-clone" &&
    with_tools in_project pnpm-clone timeout 900 bash -euc \
      'pnpm import && pnpm install && pnpm start --fast --seconds 2 && pnpm exec vitest run -t 2A && test -z "$(git status --porcelain)"'
}

readme_has_the_manuals_line() {
  local line
  line=$(node .ci/readme-block.mjs "Use it in Node" bash) && [ -n "$line" ] && install_lines git | grep -xF -- "$line"
}

# Bun installs a git URL without building it.
explains_missing_build() {
  local quoted
  quoted=$(node .ci/readme-block.mjs "If the build is missing" text docs/use/install.md) || return
  installs_by unbuilt "bun add git+file:///path/to/kvraft" &&
    in_project unbuilt exits_with 1 "npm ci && npm pack" node_modules/.bin/kvraft status &&
    in_project unbuilt exits_with 1 "${quoted//\/my-project/$scratch/projects/unbuilt}" node runtimes.mjs
}

install_workers() {
  cp -R "$top/test/package/workers" "$scratch/projects/" && add_package projects/workers && install_debian iproute2 util-linux
}

# Runs a command with loopback as its only network.
on_loopback() { unshare --net bash -c 'ip link set lo up && exec "$@"' on_loopback "$@"; }

install_next() {
  mkdir -p "$scratch/projects" && cp -R "$scratch/app/node_modules/kvraft/examples/next" "$scratch/projects/" || return
  cp "$top/test/package/next/bun.lock" "$scratch/projects/next/" && add_package projects/next
}

# "dev" edits the sources, so it goes last.
next_works() { # dev | start
  with_tools in_project next timeout 900 node "$top/test/package/next/check.mjs" "$1"
}
