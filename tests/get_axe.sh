#!/bin/sh
# Puts axe-core, which looks for barriers in the dashboard, into FOLDER: one script out of its npm package, used by tests
# alone. Where that is not possible it says so in one line, and those tests skip.
# usage: get_axe.sh FOLDER
version=4.14.2
sha256=4f9b0b180ddb9182920e95d5ae9cf1c4d55b71b9ceacf1d1cf42b06b13de7e34
folder=$(cd "$1" && pwd) || exit 0
file="$folder/axe.min.js"
whole() { echo "$sha256  $1" | sha256sum --check --status 2>/dev/null; }
whole "$file" && exit 0
without="there is no axe-core $version here, so the dashboard is not searched for barriers"
if ! command -v npm >/dev/null 2>&1; then
    echo "$without (no npm)"
    exit 0
fi
work=$(mktemp -d) || exit 0
trap 'rm -rf "$work"' EXIT
cd "$work" || exit 0
echo "fetching axe-core $version into $1"
if timeout 120 npm pack --silent "axe-core@$version" >log 2>&1 && tar -xzf axe-core-*.tgz package/axe.min.js 2>>log \
    && whole package/axe.min.js; then
    mv package/axe.min.js "$file"
else
    echo "$without ($(tail -n 1 log))"
fi
exit 0
