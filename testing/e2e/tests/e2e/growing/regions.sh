#!/usr/bin/env bash
# Builds three gates and two datacenters of three managers as docs/clusters/setup.md says, and destroys the first
# machine. It must run in new namespaces, whose processes all end with it. Each machine has its own network, host name,
# and home directory, and receives nothing but the printed command.
set -euo pipefail
PATH=$(dirname "$1"):$PATH
declare -A holders nodes

fail() {
    tail -n 15 ./*/node.log >&2
    echo "failed: $*" >&2
    exit 1
}

# on MACHINE COMMAND…
on() (
    cd "$1"
    HOME=$PWD XDG_STATE_HOME=$PWD/state exec nsenter --target "${holders[$1]}" --net --uts "${@:2}"
)

new_machine() {
    mkdir "$1"
    unshare --net --uts sh -c "hostname $1 && touch $1/exists && exec sleep infinity" &
    holders[$1]=$!
    until [[ -e $1/exists ]]; do sleep 0.02; done

    ip link add "$1" type veth peer name eth0 netns "${holders[$1]}"
    ip link set "$1" master switch up
    on "$1" sh -ec "ip link set lo up; ip address add 10.9.0.$((${#holders[@]} + 1))/24 dev eth0; ip link set eth0 up
        ip route add default via 10.9.0.1"
}

# paste MACHINE COMMAND: runs a command, and remembers it for restarts.
paste() {
    [[ -d $1 ]] || new_machine "$1"
    echo "$2" > "$1/command"
    on "$1" sh -c "echo \$\$ > pid; HYPERSCALE_CORES=1 exec $2" >> "$1/node.log" 2>&1 &
    nodes[$1]=$!
}

# await TEXT COMMAND…: repeats a command on the laptop until its output matches.
await() {
    local deadline=$((SECONDS + 90)) output
    until output=$(on laptop "${@:2}" 2>&1) && [[ $output =~ $1 ]]; do
        ((SECONDS < deadline)) || fail "no '$1' in the output of ${*:2}: $output"
        sleep 0.3
    done
}

# add MACHINE FLAG…: short certificates make the nodes renew theirs during this script.
add() {
    paste "$1" "$(on laptop hyperscale cluster token create --certificate-validity 30s "${@:2}")"
}

await_voters() {
    await "^$1\$" sh -c "hyperscale cluster status --output json |
        jq -r '[(.gates | map(select(.votes and .is_reached)) | length), (.datacenters[].voters | length)] | join(\" \")'"
}

await_workers() {
    await "^$1\$" sh -c "hyperscale nodes | grep -c ' worker .* ready '"
}

run_test() {
    on laptop hyperscale submit ../test.yaml --watch --quiet --out "json=../$1.json" || fail "the test $1"
}

ip link set lo up
ip link add switch type bridge
ip address add 10.9.0.1/24 dev switch
ip link set switch up
hyperscale target --listen 10.9.0.1:8080 --threads 1 > target.log 2>&1 &

paste eu-0 'hyperscale serve --init --datacenter eu --data-dir data'
until invitation=$(on eu-0 hyperscale cluster token create --client ann --access admin 2> /dev/null); do sleep 0.2; done
new_machine laptop
on laptop sh -c "$invitation"

for name in eu-1 eu-2; do add "$name" --roles gate,manager,worker; done
for name in us-0 us-1 us-2; do add "$name" --roles manager,worker --datacenter us; done
await_voters '3 3 3'
await_workers 6
run_test before

# A machine that is switched off refuses no connection.
ip link set eu-0 down
kill -9 "$(< eu-0/pid)"
rm -r eu-0
await '2 of 3 gates' hyperscale cluster status
destroyed_at=$SECONDS
await_workers 5
run_test after

add eu-3 --roles gate,manager,worker
add us-worker --datacenter us
await 'eu-3 .*spare' hyperscale cluster status
on laptop hyperscale cluster remove eu-0
await_voters '3 3 3'

# By now, each of the first certificates has expired. A restart needs a valid one.
while ((SECONDS < destroyed_at + 31)); do sleep 1; done
for name in us-worker us-1 eu-1; do
    kill "$(< "$name/pid")"
    wait "${nodes[$name]}"
    paste "$name" "$(< "$name/command")"
    await_workers 7
done
await_voters '3 3 3'
run_test renewed
