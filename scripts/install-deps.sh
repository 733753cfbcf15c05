#!/bin/sh
# Installs the packages that are needed to build Tidemark, and those of the given groups. Exits immediately if they are installed. It
# works on Debian 12 and 13, and on other systems with apt whose archive has the same packages. scripts/get-toolchain.sh sees to
# GCC, CMake, Python and Node.js.
#
#   scripts/install-deps.sh [GROUP...]
#   scripts/install-deps.sh --libraries    only prints the packages of the libraries, except libraft-dev
#
#   quickstart   Prometheus, its node exporter and Alertmanager
#   package      what scripts/package.sh needs
#   lint         clang-tidy
#   unit         what the tests of the quick tier need
#   system       what system tests need, such as a browser and an S3 server
#   tooling      what the tests of the packages and of the benchmarks need
#   bootstrap    what makes and boots a bare Debian, and builds images
#   kubernetes   a container runtime and the network tools of Kubernetes
#   clang        clang-tidy, and clang with libFuzzer
#   clients      rsyslog
#   coverage     llvm-cov
#   arm64        clang as the cross compiler, and qemu-user
#   kernel       QEMU, and what makes the disks and the initramfs of its guests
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
packages="ninja-build binutils libatomic1 libc6-dev pkg-config git ca-certificates tzdata protobuf-c-compiler $libraries"
for group in "$@"; do
    case $group in
    quickstart) more="prometheus prometheus-alertmanager prometheus-node-exporter" ;;
    package) more="dpkg-dev file" ;;
    lint) more="clang-tidy-22" ;;
    unit) more="curl libcmocka-dev lld openssl" ;;
    system) more="iproute2 openssl python3-swift chromium zsh fish" ;;
    tooling) more="mmdebstrap systemd valgrind" ;;
    bootstrap) more="buildah iproute2 mmdebstrap" ;;
    kubernetes) more="conntrack containerd containernetworking-plugins iproute2 iptables openssl python3-swift runc" ;;
    clang) more="clang-22 clang-tidy-22 libclang-rt-22-dev" ;;
    clients) more="rsyslog rsyslog-elasticsearch" ;;
    coverage) more="llvm-22" ;;
    arm64) more="binutils-aarch64-linux-gnu clang-22 lld-22 qemu-user" ;;
    kernel) more="e2fsprogs kmod qemu-system-x86 xfsprogs" ;;
    *)
        echo "install-deps: unknown group \"$group\"" >&2
        exit 2
        ;;
    esac
    packages="$packages $more"
done
raft_version=0.22

fail() {
    echo "install-deps: $1." >&2
    echo "On any system with Docker, this runs the demo: docker build -t tidemark . && docker run -p 127.0.0.1:9009:9009 tidemark demo" >&2
    echo "With the libraries from elsewhere (see --libraries): cmake -B build -DCMAKE_BUILD_TYPE=Release && cmake --build build -t tidemark" >&2
    exit 1
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

installed() {
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]
}

is_raft_version() { case $1 in "$raft_version".*) ;; *) false ;; esac }

raft_installed() { installed libraft-dev && is_raft_version "$(dpkg-query -W -f '${Version}' libraft-dev)"; }

# candidate PACKAGE: prints the version that apt would install, or nothing.
candidate() { LC_ALL=C apt-cache policy "$1" | awk '$1 == "Candidate:" && $2 != "(none)" { print $2 }'; }

# sudo drops the environment.
install() { as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null; }

# It comes last, because its downloads need the package ca-certificates.
get_toolchain() { "$(dirname "$0")/get-toolchain.sh" || fail "the toolchain is incomplete"; }

command -v apt-get >/dev/null || fail "this system has no apt"
missing=""
for package in $packages; do
    installed "$package" || missing="$missing $package"
done
if [ -z "$missing" ] && raft_installed; then
    get_toolchain
    echo "install-deps: all packages are installed"
    exit 0
fi

raft_installed || missing="$missing libraft-dev"
echo "install-deps: will install these packages with apt-get, as root:$missing"
[ "$(id -u)" -eq 0 ] || command -v sudo >/dev/null || fail "this needs root permissions or sudo"

as_root apt-get update -qq
backports=""
if ! raft_installed && ! is_raft_version "$(candidate libraft-dev)"; then
    grep -qx VERSION_CODENAME=bookworm /etc/os-release || fail "the archive of this system lacks libraft-dev $raft_version"
    mirror=$("$(dirname "$0")/debian-mirror.sh") || fail "the apt sources have no mirror of Debian 12"
    list=/etc/apt/sources.list.d/tidemark-backports.list backports=bookworm-backports
    echo "install-deps: adding bookworm-backports to $list, for libraft-dev $raft_version"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror bookworm-backports main" | as_root tee "$list" >/dev/null
    as_root apt-get update -qq
fi
# shellcheck disable=SC2086 # A list of words.
unknown=$(LC_ALL=C apt-get install --simulate $missing 2>&1 | sed -n "s/^E: Unable to locate package//p; s/^E: Package '\(.*\)' has no.*/ \1/p" | tr -d '\n')
[ -z "$unknown" ] || fail "the archive of this system lacks$unknown"

# Do not start services, such as Prometheus or containerd. The scripts start them when needed.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
    printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null
    as_root chmod 755 "$policy"
    trap 'as_root rm -f "$policy"' EXIT
    trap 'exit 130' INT TERM
fi
echo "install-deps: installing; this can take a few minutes"
[ -z "$backports" ] || install -t "$backports" libraft-dev
# shellcheck disable=SC2086 # A list of words.
install $missing
raft_installed || fail "libraft-dev $raft_version is not available"
get_toolchain
echo "install-deps: done"
