#!/bin/sh
# Installs Hyperscale from a release: sh install.sh [DIRECTORY]. The default is ~/.local/bin.
# `packaging/build installer` fills in the address and the version. Needs curl, tar, and sha256sum or shasum.
set -eu

release='@RELEASE@'
version='@VERSION@'

fail() {
    echo "error: $1" >&2
    exit 1
}

checksum() {
    if command -v sha256sum > /dev/null; then sha256sum "$1"; else shasum -a 256 "$1"; fi
}

# A function, so that a truncated download of this script runs nothing.
main() {
    directory=${1:-$HOME/.local/bin}
    case $(uname -s)-$(uname -m) in
        Linux-x86_64) name=hyperscale-$version-x86_64-unknown-linux-gnu ;;
        Linux-aarch64) name=hyperscale-$version-aarch64-unknown-linux-gnu ;;
        Darwin-arm64) name=hyperscale-$version-aarch64-apple-darwin ;;
        MINGW* | MSYS* | CYGWIN*) fail "on Windows, unpack $release/hyperscale-$version-x86_64-pc-windows-msvc.zip" ;;
        *) fail "there is no package for $(uname -s) on $(uname -m); build Hyperscale from its source" ;;
    esac
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    for file in SHA256SUMS "$name.tar.gz"; do
        curl --fail --silent --show-error --location --output "$folder/$file" "$release/$file" ||
            fail "cannot download $release/$file"
    done
    sum=$(cd "$folder" && checksum "$name.tar.gz")
    grep -qxF -- "$sum" "$folder/SHA256SUMS" ||
        fail "$name.tar.gz does not have the checksum in SHA256SUMS; nothing was installed"
    tar -xzf "$folder/$name.tar.gz" -C "$folder"
    "$folder/$name/hyperscale" --version > /dev/null ||
        fail "the program does not run here; on Linux, it needs glibc 2.17 or later"
    mkdir -p -- "$directory"
    install -m 755 -- "$folder/$name/hyperscale" "$directory/hyperscale"
    echo "installed $directory/hyperscale"
    case :$PATH: in
        *:"$directory":*) ;;
        *) echo "add $directory to PATH to run it by its name" ;;
    esac
}

main "$@"
