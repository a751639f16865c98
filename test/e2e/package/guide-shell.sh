# Precedes the blocks of a page in installed-commands.test.ts. The script has its own network, mounts and processes, so
# the blocks use the ports and addresses of the page. PACKAGE is the installed package, and NODE runs it.
set -eE -o pipefail
trap 'echo "FAILED with $?: $BASH_COMMAND" >&2; tail -n 5 "$HOME"/server-*.log >&2' ERR
ip link set lo up
for i in 1 2 3 4; do ip address add "10.0.0.$i/32" dev lo; done
export PATH="$(dirname "$NODE"):/usr/sbin:/usr/bin:/sbin:/bin" HOME="$PWD" TMPDIR="$PWD/tmp"
export PGHOST=127.0.0.1 PGPORT=7400 PGUSER=althing PGDATABASE=althing AWS_DEFAULT_REGION=us-east-1
mkdir tmp
printf 'fail-with-body\nsilent\nshow-error\n' > .curlrc
servers=()

retry() {
  for _ in $(seq 120); do "$@" && return; sleep 0.5; done
  return 1
}

# serve PATTERN COMMAND…: starts what a reader leaves running in another terminal, and waits for its output.
serve() {
  local log; log=$(mktemp "$HOME/server-XXXX.log")
  "${@:2}" > "$log" 2>&1 < <(sleep infinity) &
  servers+=($!)
  until grep -q "$1" "$log"; do kill -0 "${servers[-1]}"; sleep 0.1; done
}

stop() {
  kill "${servers[@]}"
  wait "${servers[@]}" || true
  servers=()
}

npx() {
  if [ "$1" = node ]; then "$@"; return; fi
  local althing=("$NODE" "$PACKAGE/bin/althing.js" "${@:2}")
  case "$2" in
    dev | node) serve '"event":"ready"' "${althing[@]}" --json ;;
    mount) serve Mounted "${althing[@]}" ;;
    status) retry "${althing[@]}" ;; # the nodes may have just started
    *) "${althing[@]}" ;;
  esac
}

npm() { [ "$1" = start ] && npx althing dev; }

# Another machine is a directory with its address as the name.
scp() {
  local target="${*: -1}"
  mkdir -p "${target%%:*}"
  cp "${@:1:$#-1}" "${target/://}"
}

sql() { psql -X -q -v ON_ERROR_STOP=1; }
python() { python3 -; }

# block PAGE LANGUAGE NUMBER: prints a code block of a guide.
block() { awk -v fence='```'"$2" -v n="$3" '/^```/ { on = $0 == fence && ++i == n; next } on' "$PACKAGE/docs/guide/$1"; }

example() { cp "$PACKAGE/examples/$1" .; }
