# The tools with which the stages of .ci/run run steps, count them and check their output.
# They expect $scratch, a temporary folder, and update $passed and $failed.

steps_folder=$(realpath "$(dirname "${BASH_SOURCE[0]}")")

verdict() { # NAME EXIT_CODE SECONDS
  if [ "$2" -eq 0 ]; then
    passed=$((passed + 1))
    echo "ok: $1 (${3} s)"
  else
    failed=$((failed + 1))
    echo "FAILED: $1 (exit code $2, ${3} s)" | tee -a "$scratch/failures"
  fi
}

step() { # NAME COMMAND...
  local name=$1 start=$SECONDS code
  shift
  printf '\n=== %s\n' "$name"
  "$@" </dev/null
  code=$?
  verdict "$name" $code $((SECONDS - start))
}

# Runs a step that several stages need, unless it has run already.
once() { # NAME COMMAND...
  [ ! -e "$scratch/done: $1" ] || return 0
  touch "$scratch/done: $1"
  step "$@"
}

# Takes the place of the program `timeout`, which would count the time in which the command waits for a core. It needs the build.
timeout() { # SECONDS PROGRAM ARGUMENT...
  node "$steps_folder/timeout.mjs" "$@"
}

# Runs Jest or vitest with one timeout for the whole run, because their timeout for each test counts waits for a core.
with_one_timeout() { timeout 300 "$@" --testTimeout 3600000; }

by_depth() { # USUAL DEEP
  if [ "$TEST_DEPTH" = deep ]; then echo "$2"; else echo "$1"; fi
}

# Prints the variants that this run takes of a matrix. A shallow run picks them as the tests do, on the newest Node.
variants_of() { # NAME VARIANT...
  if [ "$TEST_DEPTH" = shallow ]; then on_newest node "$steps_folder/variants.mjs" "$@"; else printf '%s\n' "${@:2}"; fi
}

# Calls a function with each variant that this run takes. The variants are words in one argument.
for_variants() { # NAME VARIANTS FUNCTION ARGUMENT...
  local picked variant
  # shellcheck disable=SC2086 -- the words of a list
  picked=$(variants_of "$1" $2) && [ -n "$picked" ] || { verdict "the variants of: $1" 1 0; return; }
  for variant in $picked; do "$3" "$variant" "${@:4}"; done
}

# Runs the functions stage_NAME, and records the time of each. The subshell keeps other stages' CPU time out of that.
run_stages() { # NAME...
  local name TIMEFORMAT
  for name in "$@"; do
    TIMEFORMAT="$name %0R %0U %0S"
    (
      { time "stage_$name" 2>&3; } 3>&2 2>>"$scratch/times"
      echo "$passed $failed" >"$scratch/$name.count"
    )
    if [ -e "$scratch/$name.count" ]; then read -r passed failed <"$scratch/$name.count"; else verdict "the stage $name" 1 0; fi
  done
}

print_times() {
  printf '\n%-10s %8s %12s\n' stage seconds "CPU seconds"
  awk '{ printf "%-10s %8d %12d\n", $1, $2, $3 + $4 }' "$scratch/times"
  printf '%-10s %8d\n' "whole run" $SECONDS
}

# The output has thousands of lines, so its end repeats what failed.
print_failures() { [ ! -s "$scratch/failures" ] || { printf '\nfailures\n' && cat "$scratch/failures"; }; }

# Counts each test of a vitest run separately. A run also fails if it cannot start, runs no test, or skips one.
count_tests() { # NAME COMMAND...
  local name=$1 log start=$SECONDS code good bad skipped
  log=$(mktemp "$scratch/test.XXXXXX")
  shift
  printf '\n=== %s\n' "$name"
  "$@" </dev/null 2>&1 | tee "$log"
  code=$?
  good=$(tests_that passed "$log")
  bad=$(tests_that failed "$log")
  skipped=$(tests_that skipped "$log")
  passed=$((passed + good))
  failed=$((failed + bad))
  echo "tests: $good passed, $bad failed ($((SECONDS - start)) s)"
  grep -A 2 -E '^ FAIL  |^FATAL ERROR|^ *# +(Fatal|Assertion)|hangs with seed' "$log" | cut -c 1-200 >>"$scratch/failures"
  if [ "$bad" -gt 0 ]; then return; fi
  if [ "$code" -ne 0 ]; then
    verdict "$name" "$code" $((SECONDS - start))
  elif [ "$good" -eq 0 ] || [ "$skipped" -gt 0 ]; then
    verdict "$name ran a test, and skipped none" 1 $((SECONDS - start))
  fi
}

tests_that() { # OUTCOME LOG
  local count
  count=$(sed -nE "s/^ *Tests.*[^0-9]([0-9]+) $1.*/\1/p" "$2" | tail -n 1)
  echo "${count:-0}"
}

# The process ids of the steps that run in the background, the latest last.
besides=()

# Runs steps in the background, to use a core that would be idle. Their output is printed when they are awaited.
beside() { # COMMAND...
  local files=$scratch/beside.${#besides[@]}
  rm -f "$files.count"
  (
    passed=0 failed=0
    "$@"
    echo "$passed $failed" >"$files.count"
  ) >"$files.log" 2>&1 &
  besides+=($!)
}

# Waits for the steps that were put in the background last.
await_beside() {
  local good bad files
  wait "${besides[-1]}"
  unset 'besides[-1]'
  files=$scratch/beside.${#besides[@]}
  cat "$files.log"
  read -r good bad <"$files.count" || { verdict "the steps beside others" 1 0; return; }
  passed=$((passed + good))
  failed=$((failed + bad))
}

# A crash or a missing program also has exit code 1, so the command must print the expected text too.
exits_with() { # CODE TEXT COMMAND...
  local wanted=$1 text=$2 output code
  shift 2
  output=$("$@" 2>&1)
  code=$?
  echo "$output"
  [ "$code" -eq "$wanted" ] || { echo "exit code $code, not $wanted"; return 1; }
  grep -qF -- "$text" <<<"$output" || { echo "the output lacks: $text"; return 1; }
}

writes_page() { # FILE COMMAND...
  local page=$1
  shift
  rm -f "$page"
  "$@" && grep -qi '</script>' "$page"
}

# Ignores empty lines.
prints() { # FILE COMMAND...
  local wanted=$1
  shift
  "$@" | diff -B "$wanted" -
}

# Runs the command plainly and then through WRAPPER. Two empty outputs would be equal too, so they fail.
same_output() { # WRAPPER COMMAND...
  local wrapper=$1 first second
  shift
  first=$("$@") && second=$("$wrapper" "$@") || return
  echo "$first"
  [ -n "$first" ] && diff <(echo "$first") <(echo "$second")
}

keeping_output() { # FILE COMMAND...
  "${@:2}" 2>&1 | tee "$1"
}

# Unlike `! grep`, this fails if the file is missing.
lacks() { # TEXT FILE
  grep -nF -- "$1" "$2"
  [ $? -eq 1 ]
}

runs_all() { # FILE...
  local file
  [ $# -gt 0 ] || return
  for file in "$@"; do
    printf '\n%s\n' "$file"
    timeout 60 node "$file" || return
  done
}

# Runs a command with the Node in FOLDER. If that is missing, PATH would fall back to the usual one, so this checks the version.
with_node() { # FOLDER VERSION COMMAND...
  local PATH=$1:$PATH version=$2
  shift 2
  [ "$(node --version)" = "v$version" ] || { echo "Node $version is not installed"; return 1; }
  "$@"
}

# Gives a command a temporary folder in memory, so that no slow sync costs it a deadline. A container's /dev/shm may be
# missing or too small, or forbid programs. The command then gets the usual folder.
in_memory() ( # COMMAND...
  folder=$(mktemp -d -p /dev/shm || mktemp -d) || exit
  trap 'rm -rf "$folder"' EXIT
  # PostgreSQL runs as another user.
  chmod 1777 "$folder" && install /dev/null "$folder/program" || exit
  if [ -x "$folder/program" ] && [ "$(df --output=avail -m "$folder" | tail -n 1)" -ge 4000 ]; then
    export TMPDIR=$folder
  else
    echo "the data stay on disk, because /dev/shm has less than 4 GB free, or is mounted noexec"
  fi
  "$@"
)

# Runs tests in a clone that has what the README's commands leave behind. The files are invalid, so a test that reads one fails.
with_leftovers() { # COMMAND...
  local file planted=() code
  for file in kvraft-data/cluster.json example-data/cluster.json kvraft-sweep/seed.json kvraft-failures/seed.html; do
    # A developer's own folder stays as it is.
    mkdir "${file%/*}" 2>/dev/null || continue
    planted+=("${file%/*}")
    echo "no test may read this" >"$file"
  done
  "$@"
  code=$?
  rm -rf "${planted[@]}"
  return $code
}
