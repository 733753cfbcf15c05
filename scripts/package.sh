#!/bin/sh
# Builds Tidemark and makes its packages in build/packages, or in the directory of the first argument:
#   tidemark_VERSION_amd64.deb             for this version of Debian
#   tidemark-VERSION-image.tar             an OCI image, for docker load, podman load or skopeo
#   tidemark-VERSION-linux-amd64.tar.gz    the program with its libraries, for any Linux
#   SHA256SUMS                             their checksums, for sha256sum --check
# The time of all files is that of the commit.
set -eu
cd "$(dirname "$0")/.."
out=${1:-build/packages}
build=build/release

scripts/install-deps.sh package
scripts/build.sh launcher manual licenses

commit_date=$("$build/bin/tidemark" --version | sed 's/.*, \(.*\))/\1/')
SOURCE_DATE_EPOCH=$(date -d "$commit_date" +%s 2>/dev/null || echo 0)
export SOURCE_DATE_EPOCH
mkdir -p "$out"
rm -rf "$out"/tidemark[-_]*
cpack --config "$build/CPackConfig.cmake" -B "$out" >"$out/cpack.log" 2>&1 || { cat "$out/cpack.log" >&2; exit 1; }
rm -rf "$out/_CPack_Packages" "$out/cpack.log"
python3 packaging/bundle.py "$out"/tidemark_*.deb "$build/bin/launcher" "$out"
(cd "$out" && sha256sum tidemark[-_]* >SHA256SUMS)
ls -lh "$out" | awk '/tidemark/ { print "package: " $9 ", " $5 }'
