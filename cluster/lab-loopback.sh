# SPDX-License-Identifier: Apache-2.0
# With LAB_LOOPBACK=1, these functions replace those of cluster/lab that need network namespaces.
# shellcheck shell=bash disable=SC2154 # cluster/lab sets $here and $state.

# Each server's settings name its seeds.
export LAB_NO_SEEDS=1

make_network() {
    local servers=$1 site number
    echo centre centre > "$state/nodes"
    for site in "${@:2}"; do
        for number in $(seq "$servers"); do echo "$site-$number $site"; done
    done >> "$state/nodes"
    read -r < <(
        echo $BASHPID > "$state/loopback.pid"
        exec setsid "$here/loopback.py" "$state" < /dev/null 2> "$state/loopback.log"
    ) || die "the proxies did not start: $(cat "$state/loopback.log")"
}

exec_on() { exec "${@:2}"; }
settings_of() { cat "$state/$1.env"; }
url_of() { sed -n 's/^MESH_HTTP_URLS=//p' "$state/$1.env"; }
mroute() { die "mroute needs network namespaces"; }

wan() {
    [[ $1 = cut || $1 = heal ]] || die "wan $1 needs network namespaces"
    grep -q " $2\$" "$state/nodes" || die "there is no site '$2'"
    if [ "$1" = cut ]; then touch "$state/$2.cut"; else rm -f "$state/$2.cut"; fi
}

down() {
    local file pid
    for file in "$state"/*.pid; do
        [ -s "$file" ] || continue
        pid=$(cat "$file")
        # The ID of a process that has ended may belong to another program by now.
        if grep -qsaE 'meshd|loopback\.py' "/proc/$pid/cmdline"; then end_process KILL "$pid"; fi
    done
    rm -rf "$state"
}
