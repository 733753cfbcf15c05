#!/bin/sh
# Builds Tidemark and makes its packages.
#
#   scripts/package.sh [DIRECTORY]            for this machine, by default in build/packages
#   scripts/package.sh --arm64 [DIRECTORY]    for arm64 with a cross compiler, by default in build/packages-arm64
#
#   tidemark_VERSION_amd64.deb             for this version of Debian
#   tidemark-VERSION-image.tar             an OCI image, for docker load, podman load or skopeo; for arm64, …-image-arm64.tar
#   tidemark-VERSION-linux-amd64.tar.gz    the program with its libraries, for any Linux
#   SHA256SUMS                             their checksums, for sha256sum --check
# The time of all files is that of the commit.
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh

if [ "${1:-}" = --arm64 ]; then
    out=${2:-build/packages-arm64} build=build/arm64 sysroot=$(pwd -P)/build/arm64-sysroot
    scripts/install-deps.sh package arm64
    scripts/get-arm64-sysroot.sh
    cmake --preset arm64 >/dev/null
    cmake --build --preset arm64 --target tidemark launcher manual licenses
    # For dpkg-shlibdeps.
    export DEB_HOST_ARCH=arm64 DPKG_ADMINDIR="$sysroot/var/lib/dpkg"
else
    out=${1:-build/packages} build=build/release sysroot=""
    scripts/install-deps.sh package
    scripts/build.sh launcher manual licenses
fi

commit_date=$(${sysroot:+"$sysroot/run"} "$build/bin/tidemark" --version | sed 's/.*, \(.*\))/\1/')
SOURCE_DATE_EPOCH=$(date -d "$commit_date" +%s 2>/dev/null || echo 0)
export SOURCE_DATE_EPOCH
mkdir -p "$out"
rm -rf "$out"/tidemark[-_]*
cpack --config "$build/CPackConfig.cmake" -B "$out" >"$out/cpack.log" 2>&1 || {
    cat "$out/cpack.log" >&2
    exit 1
}
rm -rf "$out/_CPack_Packages" "$out/cpack.log"
python3 packaging/bundle.py "$out"/tidemark_*.deb "$build/bin/launcher" "$out" "$sysroot"
(cd "$out" && sha256sum tidemark[-_]* >SHA256SUMS)
(cd "$out" && du -h --apparent-size tidemark[-_]*) | awk '{ print "package: " $2 ", " $1 }'
