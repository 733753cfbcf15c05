#!/bin/sh
# Unpacks Debian's arm64 packages of Tidemark's libraries into build/arm64-sysroot, for cmake/arm64.cmake. Installs nothing, and exits
# immediately if the folder is complete. Remove it to get Debian's updates.
#
# build/arm64-sysroot/run PROGRAM [ARGUMENT...] runs an arm64 program under qemu-user.
set -eu
cd "$(dirname "$0")/.."
root=$(pwd -P)/build/arm64-sysroot
libraries="$(scripts/install-deps.sh --libraries) libstdc++-12-dev libcmocka-dev libraft-dev/bookworm-backports"

[ "$(cat "$root/complete" 2>/dev/null)" != "$root $libraries" ] || exit 0
echo "get-arm64-sysroot: downloading the libraries"
rm -rf "$root"
apt_get() {
    scripts/private-apt.sh "$root/apt" "" apt-get -o APT::Architecture=arm64 -o APT::Architectures=arm64 "$@"
}
apt_get update
# shellcheck disable=SC2086 # A list of words.
apt_get install --download-only --no-install-recommends $libraries

# dpkg-shlibdeps and packaging/licenses.py ask dpkg which package has a file. So the sysroot gets a database, with the full paths.
database=$root/var/lib/dpkg
mkdir -p "$database/info"
for deb in "$root"/apt/archives/*.deb; do
    name=$(dpkg-deb --field "$deb" Package)
    dpkg-deb --vextract "$deb" "$root" | sed "s|^\.|$root|; s|/\$||" >"$database/info/$name.list"
    dpkg-deb --control "$deb" "$root/apt/$name"
    for file in shlibs symbols; do
        [ ! -f "$root/apt/$name/$file" ] || cp "$root/apt/$name/$file" "$database/info/$name.$file"
    done
    dpkg-deb --field "$deb" Package Source Version Architecture Maintainer Description
    printf 'Status: install ok installed\n\n'
done >"$database/status"
rm -rf "$root/apt"
# An absolute link would lead to a file of this machine.
find "$root" -lname '/*' | while read -r link; do
    ln -sfn "$root$(readlink "$link")" "$link"
done

# The Cortex-A72 has only ARMv8.0, so a newer instruction is an error.
printf '#!/bin/sh\nexec qemu-aarch64 -cpu cortex-a72 -L "%s" "$@"\n' "$root" >"$root/run"
chmod +x "$root/run"
echo "$root $libraries" >"$root/complete"
