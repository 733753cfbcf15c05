#!/bin/sh
# Checks the versions of GCC, CMake, Python and Node.js, which must be newer than those of Debian 12 and 13. If the machine lacks one,
# micromamba installs it from conda-forge into build/toolchain. scripts/install-deps.sh calls this.
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh
folder=$PWD/build/toolchain

# has PROGRAM VERSION: succeeds if the program is there, in this version or a later one.
has() {
    found=$("$1" --version 2>/dev/null | head -n 1 | grep -Eo '[0-9]+(\.[0-9]+)+' | tail -n 1)
    [ -n "$found" ] && printf '%s\n' "$2" "$found" | sort --check=quiet --version-sort
}

# install NAME VERSION PACKAGE...: each has its own environment, so that the compiler does not find the libraries of the others.
install() {
    name=$1 version=$2
    shift 2
    command -v micromamba >/dev/null || {
        echo "get-toolchain: this needs $name $version or later. Install it, or micromamba, with which this script does so." >&2
        exit 1
    }
    echo "get-toolchain: installing $name $version into build/toolchain"
    for package in "$@"; do
        shift
        set -- "$@" "$package=$version"
    done
    rm -rf "${folder:?}/$name"
    micromamba create --yes --root-prefix "$folder/cache" --prefix "$folder/$name" --override-channels --channel conda-forge "$@" >/dev/null
    mkdir -p "$folder/bin"
}

# provide COMMAND PROGRAM [OPTION]: makes a command that runs a program of the last installation.
provide() {
    printf '#!/bin/sh\nexec "%s" %s "$@"\n' "$folder/$name/bin/$2" "${3:-}" >"$folder/bin/$1"
    chmod +x "$folder/bin/$1"
}

mkdir -p build
exec 9>build/toolchain.lock
flock 9
if ! has cc 16 || ! has c++ 16; then
    machine=$(uname -m)
    platform=linux-${machine#x86_}
    install gcc 16 "gcc_impl_$platform" "gxx_impl_$platform"
    # The program uses the headers and libraries of Debian. Only the sanitizers need those that come with the compiler.
    sed -i 's/%{!static:-rpath /%{fsanitize=*:-rpath /' "$folder"/gcc/lib/gcc/*/*/specs
    for command in cc gcc; do provide "$command" "$machine-conda-linux-gnu-gcc" --sysroot=/; done
    for command in c++ g++; do provide "$command" "$machine-conda-linux-gnu-g++" --sysroot=/; done
fi
if ! has cmake 4.4; then
    install cmake 4.4 cmake
    for command in cmake cpack ctest; do provide "$command" "$command"; done
fi
if ! has python3 3.15; then
    install python 3.15 python
    provide python3 python3
fi
if ! has node 26; then
    install node 26 nodejs
    for command in node npm npx; do provide "$command" "$command"; done
fi
