#!/bin/sh
# names.sh BUILD_FOLDER: fails if another library than this one uses protobuf-c's functions or data.
set -eu
others=$(find "$1" -name 'libtide_*.a' ! -name libtide_proto.a -exec nm -A {} + 2>/dev/null | grep ' protobuf_c_' || true)
[ -z "$others" ] || {
    echo "$others"
    echo "only proto/ may call protobuf-c"
    exit 1
}
find "$1" -name libtide_proto.a -exec nm {} + | grep -c " protobuf_c_message_pack" >/dev/null
