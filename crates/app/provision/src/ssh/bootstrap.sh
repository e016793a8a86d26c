# shellcheck shell=sh
# Finds or receives the binary on a host, and replaces itself with the supervisor.
#
# The shell reads this script from the same input as the client's responses. The client sends
# nothing until the script asks, so nothing may follow the last line, which starts it.
#
# The cache has these files:
#   hyperscale-CHECKSUM   a verified binary
#   used-CHECKSUM         touched by each run that has found the binary intact
#   upload-RANDOM         an upload in progress

# The first line break ends any unfinished line of the login shell's startup files.
tell_client() {
    printf '\nhyperscale-ssh: %s\n' "$1"
}

fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

clean_up() {
    [ -z "$timer" ] || kill "$timer" 2>/dev/null
    [ -z "$receiver" ] || kill "$receiver" 2>/dev/null
    [ -z "$upload" ] || rm -f "$upload"
}

# After a network failure, the server can keep this session open for hours. The timer ends it after
# 30 s in which the upload, if there is one, has not grown.
start_timer() {
    (
        idle_seconds=0
        last_listing=
        while [ "$idle_seconds" -lt 30 ]; do
            sleep 1
            kill -0 $$ || exit
            listing=$(ls -ln "$upload")
            [ "$listing" = "$last_listing" ] || idle_seconds=0
            last_listing=$listing
            idle_seconds=$((idle_seconds + 1))
        done
        kill $$
    ) >/dev/null 2>&1 &
    timer=$!
}

# A subshell that has just started can lose any other signal.
stop_timer() {
    {
        kill -KILL "$timer"
        wait "$timer"
    } 2>/dev/null
    timer=
}

has_checksum() {
    if command -v sha256sum >/dev/null; then
        found=$(sha256sum <"$1")
    elif command -v shasum >/dev/null; then
        found=$(shasum -a 256 <"$1")
    else
        fail "cannot verify the binary; install sha256sum or shasum"
    fi
    [ "${found%% *}" = "$checksum" ]
}

# Computing the checksum can take seconds, so it is repeated only if this check fails.
looks_intact() {
    [ -f "$used" ] && [ -z "$(find "$binary" -newer "$used" -o ! -size "${size}c")" ] &&
        "$binary" --version </dev/null >/dev/null
}

prune_cache() {
    for marker in "$cache"/used-*; do
        if [ "$marker" != "$used" ] && [ -n "$(find "$marker" -mtime +6)" ]; then
            rm -f "$cache/hyperscale-${marker##*/used-}" "$marker"
        fi
    done
    find "$cache"/upload-* -mmin +60 -exec rm -f {} +
}

receive_binary() {
    upload=$(mktemp "$cache/upload-XXXXXXXX") || fail "cannot write to $cache"
    tell_client upload

    # A shell handles the timer's signal during `wait`, but not during a foreground command.
    start_timer
    exec 3<&0
    head -c "$size" <&3 >"$upload" &
    receiver=$!
    wait "$receiver"
    received=$?
    receiver=
    exec 3<&-
    stop_timer

    [ "$received" -eq 0 ] || fail "cannot write the binary to $cache"
    has_checksum "$upload" || fail "the copy of the binary has the wrong checksum"
    { chmod 700 "$upload" && touch "$used"; } || fail "cannot write to $cache"

    # Another run, or a host with the same home directory, may have been faster. A link never
    # replaces that file, which on NFS would crash its processes. Some file systems have no links.
    ln "$upload" "$binary" 2>/dev/null || [ -f "$binary" ] || mv "$upload" "$binary" || exit
    rm -f "$upload"
}

main() {
    timer='' receiver='' upload=''
    trap clean_up EXIT
    trap 'exit 1' HUP PIPE TERM
    umask 077
    # These settings would belong to a permanent node on this host.
    unset HYPERSCALE_CONFIG HYPERSCALE_LOG HYPERSCALE_LOG_FORMAT

    # The client takes only the errors after this line as the reason for a failure.
    tell_client "logged in" >&2

    start_timer
    tell_client "system $(uname -sm)"
    read -r checksum size || exit
    stop_timer

    case $XDG_CACHE_HOME in
        /*) cache=$XDG_CACHE_HOME/hyperscale ;;
        *) cache=$HOME/.cache/hyperscale ;;
    esac
    binary=$cache/hyperscale-$checksum
    used=$cache/used-$checksum
    mkdir -p "$cache" || fail "cannot write to $cache"
    prune_cache 2>/dev/null

    if [ -f "$binary" ] && ! looks_intact 2>/dev/null; then
        if has_checksum "$binary"; then
            [ -x "$binary" ] || chmod 700 "$binary"
        else
            rm -f "$binary" || exit
        fi
    fi
    [ -f "$binary" ] || receive_binary
    touch "$used"

    exec "$binary" ssh-host
}

main
