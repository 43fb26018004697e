# shellcheck shell=bash disable=SC2154 # ./check sets the directories and the numbers of jobs
# ./check soak: for each stage, the work that a seed changes, with more rounds.

run_seeded_tests() { # SUITE OPTION...
    local -x TMPDIR=$memory_tmp
    step_pytest "seeded-$1" "running the tests of tests/$1 that use the seed" "$plain" \
        -p tests.lib.only_seeded -n "$waiting" --dist loadgroup -m "not alone" \
        "${without_long[@]}" "${@:2}" "tests/$1"
}

soak_conformance() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    CALLSIGN_CONFORMANCE_ROUNDS=100 \
        step_pytest elections "running elections and watchers under 100 seeds of faults" \
        "$plain" -n "$waiting" -k no_overlap tests/conformance
    CALLSIGN_CONFORMANCE_PROGRAMS=300 \
        step_pytest balancer "freezing a follower behind a balancer with 300 programs" \
        "$plain" -k behind_a_balancer tests/conformance
    check_layouts layouts 20
    run_seeded_tests conformance --ignore tests/conformance/test_layouts.py
}

soak_erlang() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    CALLSIGN_ERLANG_ROUNDS=50 \
        step_pytest erlang-rounds "running Erlang singletons under 50 seeds of faults" "$plain" \
        -n 3 tests/erlang/test_rounds.py
}

soak_lunatic() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_lunatic || return
    CALLSIGN_LUNATIC_ROUNDS=30 \
        step_pytest lunatic-rounds "running the chat under 30 seeds of faults" "$plain" \
        -n 3 tests/lunatic/test_chat_rounds.py
}

soak_chaos() {
    stage_chaos || return
    chaos_long_modes
}

soak_asan() {
    stage_asan
}

soak_sim() {
    stage_sim
}

soak_cluster() {
    once prepare_cluster_tests && once build_asan || return
    CALLSIGN_ASAN_BUILDDIR=$top/build/check-asan run_seeded_tests cluster
}

soak_compatibility() {
    once build_plain && once build_released_programs || return
    run_seeded_tests compatibility
}

soak_consul() {
    once build_plain && get_tool consul || return
    run_seeded_tests consul
}
