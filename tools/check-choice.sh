# shellcheck shell=bash
# Decides which stages of ./check a change needs, and records the commits on which stages passed.
#
# A record has a line "STAGE COMMIT" for each stage. There are two: .ci/passed is in the repository,
# so that it serves a new machine; the one in the cache has every pass on this machine. A stage is
# needed unless, since one of its two commits, no file has changed that concerns it.

shared_record=.ci/passed
own_record=${XDG_CACHE_HOME:-$HOME/.cache}/callsign/passed/stages

# Sets `concerned` to the stages that test the behaviour of PATH. The first pattern counts, and an
# unknown file gets them all. The default level is not listed, because it always runs.
find_general_stages() { # PATH
    case $1 in
    CHANGELOG.md | docs/decisions/* | lunatic/patches/* | lunatic/runtime/* | tests/lunatic/*)
        concerned=
        ;;
    tests/archives/* | tests/generators/* | tests/kubernetes/* | tests/packages/* | tests/systems/*)
        concerned=
        ;;
    .github/* | consul/examples/* | tests/consul/* | tests/systemd/* | tools/get-consul)
        concerned=
        ;;
    client/go/* | client/python/*) concerned="cluster clients chaos compatibility" ;;
    client/erlang/*) concerned="clients erlang compatibility" ;;
    lunatic/* | tests/bench/* | tests/services/*) concerned="cluster clients" ;;
    docs/* | *.md) concerned="cluster clients" ;; # tests run the commands of the manual
    deploy/*) concerned="cluster alone" ;;
    tests/chaos/*) concerned=chaos ;;
    tests/cluster/test_operations.py) concerned="cluster clients" ;;
    tests/cluster/*) concerned="cluster alone" ;;
    tests/compatibility/*) concerned=compatibility ;;
    tests/erlang/*) concerned=erlang ;;
    tests/fuzz/* | tests/sim/* | tests/unit/*) concerned="asan tsan" ;;
    *) concerned="cluster clients chaos erlang asan tsan tidy compatibility alone" ;;
    esac
}

# The other stages are costly, so they run only for these files. Each word is a pattern.
level_files="raft_fsm/feature.* tests/lib/release.py"
setup_files="quickstart tools/dependencies tools/get-libraft tools/install-deps tests/systems/*"
lunatic_routes="http/routes.def http/control/* http/watch/* src/modules/* src/roster.*
    src/core/core_runtimes.* raft_fsm/*control.* raft_fsm/control/*
    http/api/api_@(claims|control|list|locks*|modules|nodes|registry|watch).*"
declare -A own_files=(
    [lunatic]="*lunatic* tools/build-guests deploy/haproxy/* $lunatic_routes"
    [long]="tests/long-tests tests/cluster/test_released.py"
    [dist]="Makefile.am */local.am configure.ac m4/* tools/check-dist tools/check-musl"
    [tidy-all]=".clang-tidy tools/tidy"
    [cluster-asan]="tests/cluster/test_api.py tests/cluster/test_datadir.py
        tests/cluster/test_failover.py tests/cluster/test_names.py tests/cluster/test_process.py"
    [chaos-more]="tests/chaos/*"
    [upgrade-0.1.0]=$level_files
    [upgrade-0.2.0]=$level_files
    [upgrade-0.3.0]=$level_files
    [upgrade-0.4.0]=$level_files
    [upgrade-0.5.0]=$level_files
    [clients-more]="tests/conformance/test_faults.py"
    [layouts-more]="tests/conformance/*layouts.py"
    [erlang-more]="tests/erlang/test_rounds.py"
    [lunatic-more]="tests/lunatic/test_chat_rounds.py"
    [generators]="http/openapi.json tests/generators/*"
    [consul]="consul/* docs/consul/recipes.md tests/bench/consul/* tests/consul/* tools/get-consul"
    [kubernetes]="deploy/helm/* deploy/kubernetes/* tests/kubernetes/* tools/get-kubernetes
        client/command/kubernetes/* src/setup/pod*"
    [packages]="deploy/build-deb deploy/container/* deploy/debian/* deploy/systemd/*
        tests/lib/packages.py tests/packages/*"
    [systemd]="deploy/debian/* deploy/systemd/* docs/operations/services.md tests/systemd/*
        */notify.*"
    [archives]="deploy/archive/* deploy/build-archive tests/archives/*"
    [conda-forge]="$setup_files tools/conda-forge.yml configure.ac m4/* http/server/conn_memory.*"
    [debian13]=$setup_files
)

concerns() { # PATH STAGE
    local concerned pattern patterns
    read -rd '' -a patterns <<<"${own_files[$2]-}"
    for pattern in "${patterns[@]}"; do
        # shellcheck disable=SC2053 # it is a pattern
        [[ $1 != $pattern ]] || return 0
    done
    find_general_stages "$1"
    [[ " $concerned " = *" $2 "* ]]
}

# Prints the files in which the work tree differs from COMMIT. Fails if git does not have it.
changed_files() { # COMMIT
    git diff --name-only --no-renames "$1" -- . ":!$shared_record" 2>/dev/null &&
        git ls-files --others --exclude-standard -- . ":!$shared_record"
}

is_tree_of() { # COMMIT
    local files
    files=$(changed_files "$1") && [ -z "$files" ]
}

recorded_commit() { # RECORD STAGE
    awk -v stage="$2" '$1 == stage { print $2 }' "$1" 2>/dev/null
}

# Whether the pass in RECORD still holds for the work tree.
pass_holds() { # RECORD STAGE
    local files path
    files=$(changed_files "$(recorded_commit "$1" "$2")") || return
    [ -n "$files" ] || return 0
    while IFS= read -r path; do
        ! concerns "$path" "$2" || return
    done <<<"$files"
}

is_needed() { # STAGE
    ! pass_holds "$shared_record" "$1" && ! pass_holds "$own_record" "$1"
}

has_passed_on_this_tree() { # STAGE
    is_tree_of "$(recorded_commit "$own_record" "$1")" ||
        is_tree_of "$(recorded_commit "$shared_record" "$1")"
}

write_record() { # RECORD STAGE COMMIT
    mkdir -p "${1%/*}"
    touch "$1"
    {
        awk -v stage="$2" '$1 != stage' "$1"
        echo "$2 $3"
    } | LC_ALL=C sort >"$1.$$"
    mv "$1.$$" "$1"
}

# Prints HEAD if a run that begins now tests exactly that commit, and with all its tests.
commit_under_test() {
    if [ -z "${CALLSIGN_RELEASE-}${PYTEST_ADDOPTS-}" ] && is_tree_of HEAD; then
        git rev-parse HEAD
    fi
}

# COMMIT is the result of commit_under_test from the beginning of the run.
record_pass() { # STAGE COMMIT
    if is_tree_of "$2"; then
        write_record "$own_record" "$1" "$2"
    fi
}

# A stage that passes only sometimes has not passed.
record_failure() { # STAGE
    if is_tree_of "$(recorded_commit "$own_record" "$1")"; then
        write_record "$own_record" "$1" failed
    fi
}

# Copies the passes of this machine to the repository, where they spare a new machine a stage.
share_passes() { # STAGE...
    local stage commit
    for stage; do
        commit=$(recorded_commit "$own_record" "$stage")
        git merge-base --is-ancestor "$commit" HEAD 2>/dev/null || continue
        if pass_holds "$own_record" "$stage" && ! pass_holds "$shared_record" "$stage"; then
            write_record "$shared_record" "$stage" "$commit"
        fi
    done
}
