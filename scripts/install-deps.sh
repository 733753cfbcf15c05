#!/bin/sh
# Installs the Debian packages that are needed to build Tidemark, and those of the given groups. Exits immediately if they are installed.
#
#   scripts/install-deps.sh [GROUP...]
#   scripts/install-deps.sh --libraries    only prints the packages of the libraries, except libraft-dev
#
#   quickstart   Prometheus, its node exporter and Alertmanager
#   package      what scripts/package.sh needs
#   format       formatters and linters
#   unit         what unit tests need
#   system       what system tests need, such as a browser and an S3 server
#   bootstrap    what makes and boots a bare Debian
#   kubernetes   a container runtime and the network tools of Kubernetes
#   clang        clang-tidy, and clang with libFuzzer
#   clients      virtual environments of Python
#   coverage     llvm-cov
#   arm64        the cross compiler and qemu-user
#
# libraft-dev must be version 0.22.x, which Debian 12 has in its backports suite. The script adds that suite with the mirror in this
# machine's apt sources.
set -eu

libraries="
    libsimdjson-dev libsnappy-dev liblz4-dev zlib1g-dev libisal-dev libzstd-dev libevent-dev libnghttp2-dev libwslay-dev libxxhash-dev libroaring-dev
    libre2-dev libutf8proc-dev libyaml-dev libjansson-dev libjemalloc-dev libuv1-dev libgrpc-dev libssl-dev
    libcurl4-openssl-dev libexpat1-dev libprotobuf-c-dev librocksdb-dev"
[ "${1:-}" != --libraries ] || {
    echo "$libraries"
    exit 0
}
packages="cmake ninja-build gcc g++ pkg-config git python3 ca-certificates tzdata protobuf-c-compiler $libraries"
# Some machines have Node.js from another source, which conflicts with Debian's npm.
command -v npm >/dev/null || packages="$packages nodejs npm"
for group in "$@"; do
    case $group in
    quickstart) more="prometheus prometheus-alertmanager prometheus-node-exporter" ;;
    package) more="dpkg-dev" ;;
    format) more="black clang-format pyflakes3 shellcheck shfmt" ;;
    unit) more="libcmocka-dev lld openssl" ;;
    system) more="curl iproute2 openssl python3-swift mmdebstrap systemd chromium rsyslog rsyslog-elasticsearch valgrind zsh fish" ;;
    bootstrap) more="iproute2 mmdebstrap" ;;
    kubernetes) more="conntrack containerd containernetworking-plugins iproute2 iptables openssl python3-swift runc" ;;
    clang) more="clang clang-tidy libclang-rt-14-dev" ;;
    clients) more="python3-venv" ;;
    coverage) more="llvm" ;;
    arm64) more="g++-aarch64-linux-gnu qemu-user" ;;
    *)
        echo "install-deps: unknown group \"$group\"" >&2
        exit 2
        ;;
    esac
    packages="$packages $more"
done
raft_version=0.22

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

installed() {
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]
}

raft_installed() {
    installed libraft-dev && case "$(dpkg-query -W -f '${Version}' libraft-dev)" in "$raft_version".*) ;; *) false ;; esac
}

missing=""
for package in $packages; do
    installed "$package" || missing="$missing $package"
done
if [ -z "$missing" ] && raft_installed; then
    echo "install-deps: all packages are installed"
    exit 0
fi

export DEBIAN_FRONTEND=noninteractive
# Do not start services, such as Prometheus or containerd. The scripts start them when needed.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
    printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null
    as_root chmod 755 "$policy"
    trap 'as_root rm -f "$policy"' EXIT
fi

if ! raft_installed; then
    mirror=$("$(dirname "$0")/debian-mirror.sh") || {
        echo "install-deps: the apt sources have no Debian 12 mirror" >&2
        exit 1
    }
    list=/etc/apt/sources.list.d/tidemark-backports.list
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    echo "deb [signed-by=$keyring] $mirror bookworm-backports main" | as_root tee "$list" >/dev/null
fi
as_root apt-get update -qq
if [ -n "$missing" ]; then
    echo "install-deps: installing$missing"
    # shellcheck disable=SC2086 # A list of words.
    as_root apt-get install -y -qq --no-install-recommends $missing >/dev/null
fi
if ! raft_installed; then
    echo "install-deps: installing libraft-dev from bookworm-backports"
    as_root apt-get install -y -qq --no-install-recommends -t bookworm-backports libraft-dev >/dev/null
fi
raft_installed || {
    echo "install-deps: libraft-dev $raft_version.x is not available" >&2
    exit 1
}
echo "install-deps: done"
