#!/bin/sh
# Builds the web application in the folder of the first argument: its files are in OUT/site. All build trees share the folder.
# Does nothing if the sources have not changed. Needs npm, and the network when package-lock.json has changed.
set -eu
cd "$(dirname "$0")"
out=$1
mkdir -p "$out"
exec 9>"$out/lock"
flock 9

sum=$(find build.mjs package-lock.json src ../docs/dashboards -type f | sort | xargs cat | sha256sum)
[ "$(cat "$out/sum" 2>/dev/null)" != "$sum" ] || exit 0
if ! cmp -s package-lock.json node_modules/installed-lock.json; then
    npm ci --loglevel=error >"$out/npm.log" 2>&1 ||
        {
            cat "$out/npm.log" >&2
            echo "web: npm could not install the packages. cmake -DTIDE_WEB=OFF builds without the web application." >&2
            exit 1
        }
    cp package-lock.json node_modules/installed-lock.json
fi
node build.mjs "$out/site"
echo "$sum" >"$out/sum"
