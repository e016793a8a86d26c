#!/bin/sh
# Waits until the client has installed the program $1, and then becomes that program.
trap 'exit 0' TERM INT

for tool in cat chmod gzip head mv rm sha256sum sleep; do
    command -v "$tool" >/dev/null && continue
    echo "the base image lacks $tool; choose another one with --base-image" >&2
    exit 1
done

until [ -e "$1" ]; do sleep 0.2 || exit; done
exec "$@"
