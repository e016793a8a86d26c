#!/bin/sh
# Installs the compressed program on standard input. The last line of output is the outcome.
program=$1 checksum=$2 compressed_bytes=$3
partial=$program.partial.$$
export LC_ALL=C

# An interrupted attempt may still be running, so each attempt has its own file.
rm -f "$program".partial.*
trap 'rm -f "$partial"' EXIT

# Some proxies do not pass on the end of the input, so its length is given. The input is read even
# after an error, because closing the connection early could lose the error message.
head -c "$compressed_bytes" | { gzip -d >"$partial" || { cat >/dev/null; exit 1; }; } || exit

actual=$(sha256sum <"$partial") || exit
if [ "${actual%% *}" != "$checksum" ]; then
    echo "the copy has the wrong checksum" >&2
    exit 1
fi

chmod 555 "$partial" || exit
if "$partial" --version >/dev/null </dev/null; then
    mv -f "$partial" "$program" && echo installed
else
    echo unusable
fi
