#!/bin/sh
# Puts the TypeScript compiler and oxlint into FOLDER/typescript, for the JavaScript checks and the tests of the client in
# deploy/client. Where that is not possible it says so in one line, and those are skipped.
# usage: get_typescript.sh FOLDER
version=7.1.2
oxlint=1.101.0
folder=$(cd "$1" && pwd)/typescript || exit 0
grep -qs "\"version\": \"$version\"" "$folder/node_modules/typescript/package.json" \
    && grep -qs "\"version\": \"$oxlint\"" "$folder/node_modules/oxlint/package.json" && exit 0
without="TypeScript $version is not available, so the client is not tested"
if ! command -v npm >/dev/null 2>&1; then
    echo "$without (no npm)"
    exit 0
fi
echo "fetching TypeScript $version and oxlint $oxlint into $1"
timeout 120 npm install --silent --no-save --ignore-scripts --prefix "$folder" "typescript@$version" "oxlint@$oxlint" \
    || echo "$without (npm has failed)"
exit 0
