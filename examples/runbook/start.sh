# shellcheck shell=bash
# Starts the practice cluster of docs/runbook.md in the current directory. Source it from bash, with a loopback address:
#   . ~/zhit/examples/runbook/start.sh 127.0.0.1

example=$(dirname "${BASH_SOURCE[0]}")
for release in 1 2; do
    cc -g -DRELEASE=$release -I "$example/../../libraries/c" "$example/shop.c" -pthread -o shop-$release
done
install shop-1 shop
echo 'pear 20' >prices.txt

cat >layout.yaml <<END
cluster: practice
timing: {liveness: 30, patience: 30s}    # both hosts share one machine, which may be busy
hosts:
  alpha: {address: $1:7411, key: $(zhit keygen --out alpha.key)}
  beta: {address: $1:7412, key: $(zhit keygen --out beta.key)}
access:
  web1: {pools: [shop], key: $(zhit keygen --out web1.key)}
pools:
  shop:
    handler: {server: [./shop], processes: 1}
    listen: {wait: 10s, timeout: 30s}
    crashes: crashes
    record_failed: records
    access_log: access.log
    broadcast_to_server: true
END
export ZHIT_LAYOUT=$PWD/layout.yaml ZHIT_HOST=alpha ZHIT_KEY=$PWD/alpha.key

# The pids are in files, because the runbook restarts the hosts from a subshell.
start_host() {
    ZHIT_HOST=$1 ZHIT_KEY=$1.key zhit serve --pool shop --listen "$1.sock" >>"$1.log" 2>&1 &
    echo $! >"$1.pid"
}

stop_host() {
    kill "$(cat "$1.pid")"
    eventually has_exited "$(cat "$1.pid")"
}

has_exited() {
    ! grep -q '^State:.[^Z]' "/proc/$1/status"
}

# Stands in for installing a new package, which restarts the host's services.
upgrade() {
    stop_host "$1"
    start_host "$1"
}

stop_practice() {
    stop_host alpha
    stop_host beta
    unset ZHIT_LAYOUT ZHIT_HOST ZHIT_KEY
}

# Runs a command while a loop calls both hosts, as your application would.
with_traffic() {
    local host loop status=0
    rm -f stop
    until [[ -e stop ]]; do
        for host in alpha beta; do zhit client --on $host --pool shop --call price item=pear; done
    done >/dev/null &
    loop=$!
    "$@" || status=$?
    touch stop
    wait $loop
    return $status
}

# Repeats a command until it succeeds, for up to a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || return 1
        sleep 0.1
    done
}

# Prints the crash reports, once gdb has added the stacks.
show_report() {
    eventually grep -r '^#1 ' crashes && cat crashes/*.txt
}

is_restocking() {
    zhit ping "$1" --hits | grep restock
}

# Makes one slow call, and then occupies each host's only slot with a call that takes an hour.
slow_down() {
    local host
    zhit client --on alpha --pool shop --call restock seconds:=1
    eventually grep restock access.log
    for host in alpha beta; do
        zhit client --on $host --pool shop --call restock seconds:=3600 2>/dev/null &
        eventually is_restocking $host
    done
}

start_host alpha
start_host beta
zhit ping --wait-ready 1m --workers 2 >/dev/null
