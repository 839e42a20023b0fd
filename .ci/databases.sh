# Runs the fakes of Postgres and Redis, and the wallet example, for the stage "databases".

in_databases() { in_folder databases "$@"; }

install_database_clients() { cp -R "$top/test/package/databases" "$scratch/" && add_package databases; }

wallet() { in_databases node node_modules/kvraft/examples/wallet/check.mjs "$@"; }

# The guide's test runs a server.mjs with its schema.sql, for which the wallet stands in.
guides_database_test() {
  local guide=docs/use/simulated-cluster.md
  node .ci/readme-block.mjs "Postgres and Redis" bash $guide | grep '^cp ' | in_databases bash -eu &&
    node .ci/readme-block.mjs "Postgres and Redis" js $guide >"$scratch/databases/guide.test.mjs" &&
    in_databases cp -R node_modules/kvraft/examples/wallet/. . &&
    in_databases timeout 300 node --test guide.test.mjs
}

# The servers get a folder of their own, because Postgres may run as a user who cannot enter $scratch.
on_real_databases() (
  folder=$(mktemp -d) || exit
  trap 'rm -rf "$folder"' EXIT
  chmod 755 "$folder" && micromamba create -y -q -p "$folder/servers" -c conda-forge postgresql=18 redis-server=8 &&
    in_databases timeout 600 node real.mjs "$folder/servers"
)
