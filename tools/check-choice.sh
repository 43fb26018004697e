# shellcheck shell=bash
# Decides which stages of ./check a change needs, and records the commits on which stages passed.
#
# A record has a line "STAGE COMMIT" for each stage. There are two: .ci/passed is in the repository,
# so that it serves a new machine; the one in the cache has every pass on this machine. A stage is
# needed unless, since one of its two commits, no file has changed for which tools/check-rules lists
# it. A stage that has failed on this machine is needed until it passes.
# docs/decisions/0136-records-of-ci.md says how far .ci/passed is trusted.

rules_file=tools/check-rules
shared_record=.ci/passed
own_record=${XDG_CACHE_HOME:-$HOME/.cache}/callsign/passed/stages
# On a forge, the shared record is that of this commit: the target of a pull request, or the branch
# before a push. Elsewhere this is empty.
forge_base=${CALLSIGN_CI_BASE-}
if [ -n "${GITHUB_BASE_REF-}" ]; then
    forge_base=refs/remotes/origin/$GITHUB_BASE_REF
fi

rules_level=ci # or release, for tools/check-rules
declare -A needed_since=() # by level and commit: the result of stages_needed_since
# These test the packaging and other systems. After they have passed on a candidate of a release, a
# correction repeats them only if the rules of ci select them.
once_per_release=(dist kubernetes packages archives systemd conda-forge debian13)

is_among() { # WORD WORD...
    [[ " ${*:2} " = *" $1 "* ]]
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

# Prints the stages that the changes since COMMIT need, or "all" if that cannot be known.
stages_needed_since() { # COMMIT LEVEL
    local files former_rules
    if ! files=$(changed_files "$1"); then
        echo all
        return
    fi
    [ -n "$files" ] || return 0
    echo "${default[@]:?}"
    bash "$rules_file" "$2" <<<"$files" || echo all
    # The rules of COMMIT apply too, so that a change cannot exempt itself with a new pattern.
    if grep -qFx "$rules_file" <<<"$files"; then
        former_rules=$(git show "$1:./$rules_file" 2>/dev/null) || echo all
        bash -c "$former_rules" "$rules_file" "$2" <<<"$files" || echo all
    fi
}

# Reads a changelog from standard input. Prints the version of its first section if that has a date.
dated_version() {
    grep -m 1 '^## ' | sed -En 's/^## ([0-9.]+), [0-9]{4}-[0-9]{2}-[0-9]{2}$/\1/p'
}

# Succeeds if the work tree is about to be released, and COMMIT was a candidate of the same release.
is_candidate() { # COMMIT
    local version former_version
    [ -e CHANGELOG.md ] || return
    version=$(dated_version <CHANGELOG.md)
    [ -n "$version" ] || return
    former_version=$(git show "$1:./CHANGELOG.md" 2>/dev/null | dated_version)
    [ "$former_version" = "$version" ]
}

is_unchanged_since() { # COMMIT STAGE
    local applied_level=$rules_level key
    [ -n "$1" ] || return
    if is_among "$2" "${once_per_release[@]}" && is_candidate "$1"; then
        applied_level=ci
    fi
    key=$applied_level-$1
    if [ -z "${needed_since[$key]+known}" ]; then
        needed_since[$key]=$(stages_needed_since "$1" "$applied_level" | tr '\n' ' ')
    fi
    ! is_among all "${needed_since[$key]}" && ! is_among "$2" "${needed_since[$key]}"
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
    if grep -qsFx "$1 failed" "$own_record"; then
        return 0
    fi
    ! own_pass_holds "$1" && ! shared_pass_holds "$1"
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

# Prints HEAD if a run that begins now tests exactly that commit, with all its tests and the
# usual seeds.
commit_under_test() {
    if [ -z "${CALLSIGN_RELEASE-}${CALLSIGN_SEED-}${PYTEST_ADDOPTS-}" ] && is_tree_of HEAD; then
        git rev-parse HEAD
    fi
}

# COMMIT is the result of commit_under_test from the beginning of the run. RESULT is that commit, or
# "failed": a stage that passes only sometimes has not passed.
record_result() { # STAGE COMMIT RESULT
    if is_tree_of "$2"; then
        write_record "$own_record" "$1" "$3"
    fi
}

# Copies the passes of this machine to the repository, where they spare a new machine a stage.
share_passes() { # STAGE...
    local stage commit
    needed_since=() # files may have changed during the run
    for stage; do
        commit=$(own_commit "$stage")
        git merge-base --is-ancestor "$commit" HEAD 2>/dev/null || continue
        if own_pass_holds "$stage" && ! shared_pass_holds "$stage"; then
            write_record "$shared_record" "$stage" "$commit"
        fi
    done
}
