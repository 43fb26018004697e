# shellcheck shell=bash
# What ./check since REV runs in addition to the default level.

# Prints the stages and the folders of tests/cluster that a change of PATH needs; `all` stands for
# ci, clients, lunatic and sanitizers. The first row that matches counts; * also matches a slash.
needs_of() { # PATH
    case $1 in
    # Pages
    CHANGELOG.md | .github/* | docs/decisions/* | docs/images/*) ;;
    *.md | docs/*.[1-8]) echo manual ;;

    # The files of one stage
    tests/cluster/setup/test_operations.py) echo clients tests/cluster/setup ;;
    tests/cluster/*/*) echo "${1%/*}" ;;
    check | .ci/* | tools/check-*.sh) echo all ;;
    tests/unit/* | tests/sim/* | tests/fuzz/*) echo asan sanitizers ;;
    tests/archives/* | tests/packages/*) echo packages ;;
    deploy/archive/* | deploy/build-archive) echo packages docker ;;
    tests/bench/*) echo long tests/cluster/tools ;;
    tests/chaos/*) echo chaos long lunatic ;;
    tests/compatibility/* | tests/stored/* | tests/lib/stored.py | tests/lib/replay.c)
        echo compatibility long tests/cluster/gateway
        ;;
    tests/conformance/*) echo conformance compatibility clients long ;;
    tests/services/* | tests/generators/*) echo clients ;;
    tests/consul/* | consul/examples/* | tools/get-consul) echo consul ;;
    tests/docker/*) echo docker ;;
    tests/drill/*) echo drill ;;
    tools/get-typescript | tools/typescript/*) echo node ;;
    tests/erlang/*) echo erlang ;;
    tests/kubernetes/* | tools/get-kubernetes) echo kubernetes ;;
    tests/lunatic/* | tools/get-lunatic) echo lunatic ;;
    tests/systemd/*) echo systemd ;;
    tests/systems/* | quickstart | tools/conda-forge.yml) echo newcomer ;;
    tests/long-tests | tests/lib/release.py) echo all long ;;
    tests/lib/packages.py | tests/lib/roots.py) echo packages docker systemd newcomer ;;
    tests/lib/engine.py) echo packages docker ;;
    mkdocs.yml | tools/build-site | tools/site/* | tools/check-dist | tools/check-musl) echo dist ;;
    tools/dependencies | tools/install-deps | tools/get-libraft | tools/unpack-deb | \
        tools/get-toolchain | tools/toolchains | tests/requirements.txt | .python-version)
        echo all newcomer
        ;;
    Makefile.am | */local.am | configure.ac | m4/*) echo all dist ;;
    deploy/container/* | .dockerignore) echo packages docker tests/cluster/deploy ;;
    deploy/debian/callsignd.postinst) echo packages systemd compatibility tests/cluster/deploy ;;
    deploy/debian/* | deploy/systemd/* | deploy/build-deb)
        echo packages systemd tests/cluster/deploy
        ;;
    deploy/helm/* | deploy/kubernetes/*) echo kubernetes tests/cluster/deploy ;;

    # The product
    command/drill/*) echo drill tests/cluster/sandbox ;;
    command/run/*) echo chaos drill tests/cluster/run ;;
    client/examples/Election.java | client/examples/election.mts) echo node java drill ;;
    command/sandbox/* | client/examples/*) echo all drill ;;
    command/kubernetes/* | src/setup/pod*) echo all kubernetes ;;
    http/console/*) echo tests/cluster/console tests/cluster/gateway ;;
    http/openapi.json) echo clients tests/cluster/api ;;
    consul/*) echo all consul ;;
    client/go/example/* | client/go/internal/ledger/*) echo clients drill ;;
    client/python/example.py) echo clients drill ;;
    client/go/* | client/python/*) echo conformance compatibility clients ;;
    client/erlang/*) echo erlang conformance compatibility clients ;;
    client/node/*) echo node conformance compatibility clients drill ;;
    client/java/*) echo java conformance compatibility clients drill ;;
    client/c/* | client/*.h) echo all long ;;
    lunatic/registry-api/*) echo lunatic conformance clients ;;
    lunatic/*) echo lunatic ;;
    *) echo all ;;
    esac
}

# Prints the files in which the work tree differs from REV. Fails if git does not have it.
changed_files() { # REV
    local git=(git -c core.quotePath=false) # a quoted name would match no pattern
    "${git[@]}" diff --name-only --no-renames --end-of-options "$1^{commit}" -- 2>/dev/null ||
        return
    "${git[@]}" ls-files --others --exclude-standard
}

# Prints what the changes since REV need, one on each line.
needs_since() { # REV
    local files path
    files=$(changed_files "$1") || return
    while IFS= read -r path; do
        [ -z "$path" ] || needs_of "$path"
    done <<<"$files" | tr ' ' '\n' | sort -u
}
