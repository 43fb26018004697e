# shellcheck shell=bash
# Decides which stages of ./check a change needs, and records the commits on which stages passed.
#
# A record has a line "STAGE COMMIT" for each stage. There are two: .ci/passed is in the repository,
# so that it serves a new machine; the one in the cache has every pass on this machine. A stage is
# needed unless, since one of its two commits, no file has changed that concerns it.
# docs/decisions/0136-records-of-ci.md says how far .ci/passed is trusted.

rules_file=tools/check-choice.sh
shared_record=.ci/passed
own_record=${XDG_CACHE_HOME:-$HOME/.cache}/callsign/passed/stages
# On a forge, the shared record is that of this commit: the target of a pull request, or the branch
# before a push. Elsewhere this is empty.
forge_base=${CALLSIGN_CI_BASE-}
if [ -n "${GITHUB_BASE_REF-}" ]; then
    forge_base=refs/remotes/origin/$GITHUB_BASE_REF
fi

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
stored_formats="base/codec.h base/crc32c.* http/backup.* http/token.* http/token_vault.*
    raft_fsm/commands/* raft_fsm/fsm.* raft_fsm/snapshots/* raft_fsm/state/* raft_fsm/vault.*
    raft_fsm/control/* raft_fsm/registry/registry_locks*
    src/daemon/datadir* src/daemon/keystore.* src/membership/members*
    src/modules/modfile.* src/setup/setup_backup.* src/storage/* src/trust/ca.*
    src/trust/keyholders.*"
peer_formats="src/consensus/raftio_wire.* src/peer/frame.* src/peer/greeting.*
    src/peer/peer_hello.*"
upgrade_files="raft_fsm/feature.* tests/lib/release.py $stored_formats $peer_formats"
# Without the registry for local mode, which the gateway does not use.
libcallsign_files="base/* client/callsign.h client/guest.h client/c/* client/local.am"
gateway_files="consul/* web/* $libcallsign_files command/command.* command/main.c
    command/options*"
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
    [upgrade-0.1.0]=$upgrade_files
    [upgrade-0.2.0]=$upgrade_files
    [upgrade-0.3.0]=$upgrade_files
    [upgrade-0.4.0]=$upgrade_files
    [upgrade-0.5.0]=$upgrade_files
    [clients-more]="tests/conformance/test_faults.py"
    [layouts-more]="tests/conformance/*layouts.py"
    [erlang-more]="tests/erlang/test_rounds.py"
    [lunatic-more]="tests/lunatic/test_chat_rounds.py"
    [generators]="http/openapi.json tests/generators/*"
    [consul]="$gateway_files docs/consul/recipes.md tests/bench/consul/* tests/consul/*
        tools/get-consul"
    [kubernetes]="deploy/helm/* deploy/kubernetes/* tests/kubernetes/* tools/get-kubernetes
        command/kubernetes/* src/setup/pod*"
    [packages]="deploy/build-deb deploy/container/* deploy/debian/* deploy/systemd/*
        tests/lib/packages.py tests/packages/*"
    [systemd]="deploy/debian/* deploy/systemd/* docs/operations/services.md tests/systemd/*
        */notify.*"
    [archives]="deploy/archive/* deploy/build-archive tests/archives/*"
    [conda-forge]="$setup_files tools/conda-forge.yml configure.ac m4/* http/server/conn_memory.*"
    [debian13]="$setup_files tools/get-linters tools/linters/*"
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
    local git=(git -c core.quotePath=false) # a quoted name would match no pattern
    "${git[@]}" diff --name-only --no-renames "$1" -- . ":!$shared_record" 2>/dev/null &&
        "${git[@]}" ls-files --others --exclude-standard -- . ":!$shared_record"
}

is_tree_of() { # COMMIT
    local files
    files=$(changed_files "$1") && [ -z "$files" ]
}

any_concerns() { # STAGE PATH...
    local path
    for path in "${@:2}"; do
        if concerns "$path" "$1"; then
            return 0
        fi
    done
    return 1
}

# The rules of COMMIT apply too, so that a change cannot exempt itself with a new pattern.
is_unchanged_since() { # COMMIT STAGE
    local files paths
    files=$(changed_files "$1") || return
    [ -n "$files" ] || return 0
    mapfile -t paths <<<"$files"
    ! any_concerns "$2" "${paths[@]}" || return
    grep -qFx "$rules_file" <<<"$files" || return 0
    (
        eval "$(git show "$1:./$rules_file" 2>/dev/null)"
        ! any_concerns "$2" "${paths[@]}"
    )
}

# Reads a record from standard input. Only a full hash counts: a name such as HEAD, or an
# abbreviation, can mean the very commit that contains it.
recorded_commit() { # STAGE
    grep -m 1 -xE "$1 [0-9a-f]{40}" | cut -d ' ' -f 2
}

own_commit() { # STAGE
    [ ! -e "$own_record" ] || recorded_commit "$1" <"$own_record"
}

read_shared_record() {
    if [ -n "$forge_base" ]; then
        git show "$forge_base:./$shared_record"
    else
        cat "$shared_record"
    fi
}

# Fails unless the hash is that of an ancestor.
shared_commit() { # STAGE
    local commit
    commit=$(read_shared_record 2>/dev/null | recorded_commit "$1")
    git merge-base --is-ancestor "$commit" "${forge_base:-HEAD}" 2>/dev/null || return
    echo "$commit"
}

# Prints the last commit whose changes this line of the shared record may cover. Without this limit,
# a change could name an old commit that has the same files, such as one that was reverted.
last_covered_commit() { # STAGE COMMIT
    local writer
    if [ -n "$forge_base" ]; then
        echo "$forge_base"
        return
    fi
    read -r writer _ < <(git blame --porcelain -L "/^$1 $2\$/,+1" -- "$shared_record" 2>/dev/null)
    case $writer in
    "") return 1 ;;
    *[!0]*) echo "$writer^" ;;
    *) echo HEAD ;; # the line is not committed
    esac
}

own_pass_holds() { # STAGE
    is_unchanged_since "$(own_commit "$1")" "$1"
}

shared_pass_holds() { # STAGE
    local commit
    commit=$(shared_commit "$1") || return
    is_unchanged_since "$commit" "$1" || return
    is_unchanged_since "$(last_covered_commit "$1" "$commit")" "$1"
}

is_needed() { # STAGE
    ! own_pass_holds "$1" && ! shared_pass_holds "$1"
}

has_passed_on_this_tree() { # STAGE
    if is_tree_of "$(own_commit "$1")"; then
        return 0
    fi
    is_tree_of "$(shared_commit "$1")" && shared_pass_holds "$1"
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
    if is_tree_of "$(own_commit "$1")"; then
        write_record "$own_record" "$1" failed
    fi
}

# Copies the passes of this machine to the repository, where they spare a new machine a stage.
share_passes() { # STAGE...
    local stage commit
    for stage; do
        commit=$(own_commit "$stage")
        git merge-base --is-ancestor "$commit" HEAD 2>/dev/null || continue
        if own_pass_holds "$stage" && ! shared_pass_holds "$stage"; then
            write_record "$shared_record" "$stage" "$commit"
        fi
    done
}
