# SPDX-License-Identifier: Apache-2.0
# What cluster/demo checks before it compiles.
# shellcheck shell=bash disable=SC2154 # cluster/demo sets $here and $top, and defines fail.

free_mebibytes() { df --block-size=1M --output=avail "$1" | tail -n 1; }

check_build() {
    local needed found build=$top/.build
    needed=$(sed -n '1s/.*swift-tools-version: *//p' "$top/Package.swift")
    command -v swift > /dev/null || fail "install Swift $needed or later: https://www.swift.org/install/linux"
    found=$(swift --version 2>&1) || fail "swift does not run: $found"
    found=$(sed -n 's/.*Swift version \([0-9.]*\).*/\1/p' <<< "$found")
    printf '%s\n' "$needed" "$found" | sort --version-sort --check=quiet ||
        fail "this is Swift $found; install $needed or later: https://www.swift.org/install/linux"
    { mkdir -p "$build" && [ -w "$build" ]; } || fail "the build cannot write to $build"
    [ -e "$build/debug/meshd" ] || (($(free_mebibytes "$build") >= 2048)) || fail "the build needs 2 GiB free in $build"
    "$here/packages" @build git curl || fail "packages are missing"
}

check_programs() {
    local program output
    for program in meshd meshctl; do
        [ -x "$1/$program" ] || fail "$1 has no $program"
        # A program that does not start usually lacks a library.
        "$1/$program" --version &> /dev/null || "$here/packages" @build || fail "packages are missing"
        output=$("$1/$program" --version 2>&1) || fail "$program does not run: $output"
    done
    "$here/packages" python3 curl || fail "packages are missing"
}

# Prints why servers cannot keep their data under a directory, or nothing if they can.
directory_obstacle() {
    local LC_ALL=C kind size free socket=$1/holdfast-demo.XXXXXX/lab/centre/admin.sock
    [[ -d $1 && -w $1 ]] || { echo "is not a writable directory"; return; }
    read -r kind size free < <(df --block-size=1M --output=fstype,size,avail "$1" | tail -n 1)
    if [[ $kind =~ ^(tmpfs|ramfs|nfs4?|cifs)$ ]]; then
        echo "is on $kind, which meshd refuses"
    elif ((${#socket} > 107)); then
        echo "is too long for the path of a Unix socket"
    elif ((free < 1024 + size / 20)); then
        # With less than 5 % free, a server is not healthy.
        echo "has $free MiB free, of the $((1024 + size / 20)) MiB needed"
    fi
}

# Prints a new directory for the servers' data.
make_work_directory() {
    local parent obstacle obstacles=()
    for parent in ${TMPDIR:+"$TMPDIR"} /var/tmp /tmp "$top/.build"; do
        parent=$(realpath -m "$parent")
        obstacle=$(directory_obstacle "$parent")
        [ -n "$obstacle" ] || { mktemp -d "$parent/holdfast-demo.XXXXXX"; return; }
        obstacles+=("$parent $obstacle")
    done
    printf '%s\n' "${obstacles[@]}" >&2
    return 1
}

# Builds a small network, because a kernel may grant a namespace and still refuse a mount, a bridge or nftables in it.
try_namespaces() {
    local as_root=()
    [ "$(id -u)" = 0 ] || as_root=(--user --map-root-user)
    unshare "${as_root[@]}" --net --mount mount -t tmpfs none /run || return
    # Loopback needs none of these, so they do not justify asking for a password.
    if [ "$(id -u)" = 0 ]; then "$here/packages" iproute2 nftables ethtool procps e2fsprogs || return; fi
    PATH=$PATH:/usr/sbin:/sbin hash ip nft sysctl || { echo "they need iproute2, nftables and procps"; return 1; }
    "$here/lab" probe
}
