# shellcheck shell=sh
# Scripts that build source this file from the top directory. It puts the programs that scripts/get-toolchain.sh has installed, if any,
# before those of the machine.
export PATH="$PWD/build/toolchain/bin:$PATH"
