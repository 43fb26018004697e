# shellcheck shell=bash disable=SC2154 # ./check sets the directories and the numbers of jobs
# The stages of ./check. Each builds what it needs, so that it also runs alone.

mapfile -t without_long < <(sed -n 's/^tests/--deselect=&/p' tests/long-tests)

# Runs before all stages, so that ./check stops at once without a current Go or Python.
set_up_languages() {
    local stage needed=smoke
    for stage in "${stages[@]}"; do
        is_among "$stage" unit smoke essentials sim || needed=fast
    done
    once install_deps "$needed" || return
    if [ "$needed" = fast ]; then
        use_go || return
    fi
    use_python
}

# Each stage installs only what it needs, so that the first tests run early.
set_up_stage() { # STAGE
    local needed=release
    if is_among "$1" "${default[@]}" site; then
        needed= # set_up_languages has installed it
    elif is_among "$1" "${thorough[@]}" compatibility files; then
        needed="test"
    fi
    [ -z "$needed" ] || once install_deps "$needed" || return
    # autogen.sh and configure use only one core.
    start_background_work go python
    if is_chosen lint; then
        concurrently get_linters
    fi
    once generate_configure || return
    if [ "$needed" = release ]; then
        start_background_work packages systemd archives docker
    fi
}

# Starts the work of these stages that needs only CPU time and has no time limits.
start_background_work() { # STAGE...
    local stage
    for stage; do
        is_chosen "$stage" || continue
        case $stage in
        go | python) concurrently "build_$stage" ;;
        tsan | archives) in_background "build_$stage" ;;
        docker) in_background build_archives ;;
        lunatic) once get_crates && in_background build_lunatic ;;
        packages | systemd) in_background build_debs ;;
        lint) in_background lint_sources ;;
        *) once build_plain && in_background "stage_$stage" ;;
        esac
    done
}

lint_sources() {
    step lint "checking the house rules" \
        env LINT_CACHE="$passes/lint" make --no-print-directory -C "$plain" lint
}

stage_lint() {
    once build_plain || return
    once get_linters
    once lint_sources
    step hardening "checking that the programs are hardened" \
        make --no-print-directory -C "$plain" check TESTS=tools/check-hardening check_PROGRAMS=
}

stage_unit() {
    once build_plain && once build_unit_tests || return
    if is_chosen smoke; then
        concurrently build_cluster_tests
    fi
    start_background_work lint sim
    step_make unit "running the unit tests" "$plain" check
}

# pytest then need not import all other files.
files_with_mark() { # MARK
    grep -lF "mark.$1" tests/cluster/test_*.py
}

stage_smoke() {
    local files
    once build_plain || return
    start_background_work sim
    once build_cluster_tests || return
    mapfile -t files < <(files_with_mark smoke)
    step_pytest smoke "running the smoke tests on real daemons" "$plain" \
        -n "$waiting" -m smoke "${files[@]}"
}

# Its tests mostly wait, like those of essentials and go, so they run beside these.
start_python() {
    if is_chosen python && once build_python; then
        concurrently stage_python
    fi
}

stage_essentials() {
    local -x TMPDIR=$memory_tmp
    local files
    once build_plain || return
    start_python
    mapfile -t files < <(files_with_mark essential)
    step_pytest essentials "testing failover, TLS, locks and values on real clusters" "$plain" \
        -n "$waiting" --dist loadgroup -m "essential and not (smoke or alone or released)" \
        "${files[@]}"
}

stage_asan() {
    once build_asan || return
    step_make asan "running the unit tests under ASan and UBSan" build/check-asan check
}

# ThreadSanitizer of gcc 12 gives up on some kernels' address layouts.
with_fixed_addresses() { # STEP-FUNCTION ARGUMENT...
    local wrapper=(setarch "$(uname -m)" -R)
    "${wrapper[@]}" true 2>/dev/null || wrapper=()
    "$@"
}

# With TSan, parsing the largest module can take longer than the daemon allows.
tsan_modules() {
    local -x TSAN_OPTIONS="suppressions='$top/tests/tsan-suppressions'"
    once build_tsan || return
    with_fixed_addresses step_pytest tsan-modules "copying modules between daemons under TSan" \
        "$top/build/check-tsan" -n "$jobs" --dist loadgroup \
        -k "not a_large_module" tests/cluster/lunatic/test_modules.py
}

stage_tsan() {
    once build_tsan || return
    with_fixed_addresses step_make tsan "running the tests with threads under TSan" \
        build/check-tsan check-threads
}

stage_sim() {
    local run
    once build_plain || return
    for run in 3:500 5:200; do
        step_test "sim${run%:*}" "simulating ${run#*:} histories of ${run%:*} replicas" seeds \
            "$plain/tests/sim/sim" --count "${run#*:}" --replicas "${run%:*}"
    done
}

# It needs the drivers, so it belongs to the stage `clients`.
rehearsal=tests/cluster/setup/test_operations.py::test_programs_keep_working

stage_cluster() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_asan || return
    once build_release
    start_background_work tsan lunatic tidy # an earlier start would delay these builds
    once get_tool prometheus && once get_tool servers && once get_tool libmicrohttpd || return
    # test_hostile.py uses the daemon with sanitizers.
    CALLSIGN_ASAN_BUILDDIR=$top/build/check-asan \
        step_pytest cluster "running the tests on real daemons" "$plain" \
        -n "$waiting" --dist loadgroup -m "not (alone or smoke) and (released or not essential)" \
        "${without_long[@]}" --deselect "$rehearsal" tests/cluster
}

# The files of tests/cluster that ./check since has chosen, with their long tests.
stage_files() {
    local -x TMPDIR=$memory_tmp CALLSIGN_ASAN_BUILDDIR=$top/build/check-asan
    local lone
    once build_plain || return
    if is_among tests/cluster/limits/test_hostile.py "${test_files[@]}"; then
        once build_asan || return
    fi
    once build_release
    once get_tool prometheus && once get_tool servers && once get_tool libmicrohttpd || return
    # Status 5 means that no test has the marks.
    local wrapper=(sh -c '"$@" || [ $? -eq 5 ]' sh)
    step_pytest files "running ${#test_files[@]} files of tests/cluster" "$plain" \
        -n "$waiting" --dist loadgroup -m "not alone" --deselect "$rehearsal" "${test_files[@]}"
    mapfile -t lone < <(grep -lF mark.alone "${test_files[@]}")
    [ "${#lone[@]}" -ne 0 ] || return 0
    step_pytest files-alone "running those that need the whole machine" "$plain" \
        -m alone "${lone[@]}"
}

# The two suites of a release mostly wait, so they can share the machine with each other.
run_released_tests() { # NAME
    step_pytest "$1" "running the tests of the release" "$plain" \
        -n 2 --dist loadgroup -m "alone and released" tests/cluster
}

stage_alone() {
    local -x TMPDIR=$memory_tmp
    once build_plain || return
    once build_release
    step_pytest alone "running the tests that need the whole machine" "$plain" \
        -m "alone and not released" tests/cluster
}

run_long_tests() { # SUITE
    local tests
    mapfile -t tests < <(grep "^tests/$1/" tests/long-tests)
    step_pytest "long-$1" "running the long tests of tests/$1" "$plain" \
        -n $((jobs * 2)) --dist loadgroup -m "not alone" "${tests[@]}"
}

stage_long() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers && once build_release || return
    run_long_tests cluster
    run_long_tests conformance
    tsan_modules
    run_released_tests released
}

# The longest partition lasts 15 s here, and a minute by default.
chaos() { # MODE
    local -x TMPDIR=$disk_tmp
    once get_porcupine || return
    step_test "chaos-$1" \
        "faults on real daemons: tests/chaos/run $1" '^chaos: (seed=|link |planted |FOUND |FAIL)' \
        env CALLSIGN_BUILDDIR="$plain" CHAOS_SECONDS=15 tests/chaos/run "$1"
}

chaos_short() {
    chaos short
}

# Each run lasts a fixed time, in its own namespaces or on its own addresses.
stage_chaos() {
    once build_plain && once get_porcupine || return
    once build_release
    concurrently chaos_short
    chaos upgrade
    once chaos_short
    chaos gateways
    chaos sharing
    # The run with locks leaves a core free.
    if is_chosen erlang && once build_erlang; then
        concurrently stage_erlang
    fi
    once get_linters && once build_java || return
    chaos locks
}

check_crate() {
    step_test crate "checking the crate and the guests" '^test result: .* [1-9][0-9]* passed' \
        lunatic/registry-api/check "$plain"
}

stage_lunatic() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_lunatic || return
    once build_release
    concurrently check_crate
    step_pytest lunatic "running real lunatic nodes" "$plain" \
        -n "$waiting" --dist loadgroup "${without_long[@]}" tests/lunatic
    once check_crate
    run_long_tests lunatic
    chaos lunatic
}

# The stage lint runs go vet.
check_go() { # NAME WHAT OPTION...
    step_test "$1" "$2" '^ok ' env --chdir=client/go CALLSIGN_BIN="$plain/callsign" \
        go test -vet=off -count=1 -parallel "$waiting" "${@:3}" ./...
}

stage_go() {
    local -x TMPDIR=$memory_tmp
    once build_plain || return
    start_python
    once build_go || return
    check_go go "testing the client for Go" -short
}

# The tests that -short leaves out.
check_go_with_releases() {
    check_go go-released "testing the client for Go with the last release" -run '^TestLastRelease'
}

stage_python() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_python || return
    step_test python "checking and testing the client for Python" ' passed' \
        client/python/check "$plain" -n "$waiting"
}

check_services() {
    step_pytest services "running the recipes in real servers" "$plain" \
        -m "not alone" tests/services
}

# Each test starts 22 programs, and its replicas have the default election timeout.
check_layouts() { # NAME SEEDS
    CALLSIGN_LAYOUT_SEEDS=$2 \
        step_pytest "$1" "failing a replica behind addresses, host names and a balancer" "$plain" \
        -n $((jobs * 3)) tests/conformance/test_layouts.py
}

stage_clients() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    once build_release && step released-drivers "building the drivers of the last release" \
        tests/conformance/build-released "$plain"
    concurrently check_go_with_releases
    once check_go_with_releases
    once build_services && concurrently check_services
    # Without loadgroup, one worker gets dozens of consecutive slow tests, and the others end early.
    step_pytest conformance "running all clients through the same responses and faults" "$plain" \
        -n "$waiting" --dist loadgroup "${without_long[@]}" \
        --ignore tests/conformance/test_layouts.py tests/conformance
    once build_services || return
    once check_services
    check_layouts layouts 1
    step_pytest rehearsal "running the procedures of the manual while programs work" "$plain" \
        "$rehearsal"
    step_pytest services-alone "measuring how soon the recipes free their names" "$plain" \
        -m alone tests/services
}

check_erlang() {
    step_test erlang "checking the client for Erlang: xref, Dialyzer, EUnit" 'tests passed' \
        client/erlang/check "$plain"
}

stage_erlang() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_erlang || return
    once build_release
    concurrently check_erlang
    step_pytest erlang-nodes "running singletons on three Erlang nodes" "$plain" -n 3 tests/erlang
    once check_erlang
}

stage_node() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once get_linters && once get_tool typescript || return
    step_test node "checking and testing the client for Node.js" ' passed' \
        client/node/check "$plain"
}

stage_java() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_java || return
    step_test java "checking and testing the client for Java" ' passed' client/java/check "$plain"
}

stage_compatibility() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers && once build_release || return
    step_pytest compatibility "running the tests of the last release with the new clients" \
        "$plain" -rfEsP tests/compatibility
}

# A drill mostly waits for leases, but gives no verdict on a starved machine.
check_drill() { # NAME RUNS
    local -x TMPDIR=$memory_tmp CALLSIGN_DRILL_RUNS=$2
    once build_plain && once build_erlang || return
    once get_linters && once build_java || return
    step drill-build "building the programs for the drill" tests/drill/build "$plain" || return
    step_pytest "$1" "drilling the examples, and programs with planted bugs" "$plain" \
        -n $((jobs * 6)) --dist loadgroup --timeout=900 tests/drill
}

stage_drill() {
    check_drill drill 1
}

stage_site() {
    get_mkdocs || return
    step_test site "building the manual as a site" '^site:' tools/build-site
}

stage_generators() {
    once build_plain && get_generators || return
    step_test generators "generating clients from openapi.json, and running them" '^ok' \
        tests/generators/run "$plain"
}

stage_tidy() {
    once build_plain || return
    step_test tidy "looking for bugs with clang-tidy" '^tidy:' \
        env TIDY_CACHE="$passes/tidy" make --no-print-directory -C "$plain" tidy
}

# It tests the archive, not the optimizer.
stage_dist() {
    local -x DISTCHECK_CONFIGURE_FLAGS="--with-pic CFLAGS='$unoptimized'" CONFIG_SHELL=/bin/sh
    once build_plain || return
    step musl "checking the syntax with musl's headers" tools/check-musl "$plain"
    rm -f "$plain"/callsign-*.tar.xz
    step_make distcheck "building and testing from the release archive" "$plain" distcheck &&
        step dist-files "comparing the archive with the tree" \
            tools/check-dist "$plain"/callsign-*.tar.xz
}

# Many tests expect `callsign run` to fail, or ignore its output. So the reports go into files.
run_sanitized_commands() {
    local reports=$logs/asan-reports
    local -x TMPDIR=$memory_tmp ASAN_OPTIONS="log_path='$reports/report'"
    local -x UBSAN_OPTIONS=$ASAN_OPTIONS
    rm -rf "$reports"
    mkdir "$reports"
    step_pytest commands-asan "testing the gateway and callsign run with ASan and UBSan" \
        "$top/build/check-asan" -n "$waiting" --dist loadgroup -m "not (alone or released)" \
        tests/cluster/test_{gateway,run}*.py
    # shellcheck disable=SC2016 # an argument of sh
    step_test asan-reports "looking for reports of the sanitizers" . \
        sh -c '! grep -rE -A 30 "ERROR: |runtime error:" "$1"' sh "$reports"
}

stage_cluster-asan() {
    once build_asan && once get_tool prometheus && once get_tool servers || return
    step_pytest cluster-asan "running tests on daemons with ASan and UBSan" \
        "$top/build/check-asan" -n "$waiting" --dist loadgroup \
        tests/cluster/test_{api,datadir,failover,names,process}.py
    run_sanitized_commands
}

stage_chaos-more() {
    once build_plain || return
    once build_release
    chaos links
    chaos values
    chaos self-test
}

stage_consul() {
    local -x TMPDIR=$memory_tmp
    once build_plain || return
    get_tool consul || return
    step_pytest consul "running programs for Consul on the gateway" "$plain" \
        -n "$waiting" --dist loadgroup -m "not alone" tests/consul
    step_pytest consul-alone "running the tests of Consul's client that have time limits" "$plain" \
        -m alone tests/consul
}

stage_kubernetes() {
    once build_plain && once build_release || return
    get_tool kubernetes && once get_tool prometheus || return
    step_pytest kubernetes "installing, changing and restoring the Helm chart" "$plain" \
        -n "$waiting" tests/kubernetes
}

stage_packages() {
    once get_system bookworm && once get_system trixie && once get_engine || return
    once build_debs || return
    once build_release
    step_pytest packages "installing and purging packages; the commands for installing" "$plain" \
        tests/packages
}

# The first test also builds the image.
stage_docker() {
    once get_engine && once build_archives || return
    step_pytest docker "running the image, Compose and services on a real Docker Engine" "$plain" \
        --timeout=3600 tests/docker
}

stage_systemd() {
    get_machine || return
    once build_release && once build_lunatic && once build_debs || return
    # Each test continues with the machine that the one before it has left.
    step_pytest systemd "running all units in a virtual machine" "$plain" \
        --exitfirst --timeout=1800 tests/systemd
}

stage_archives() {
    once build_plain && once build_archives || return
    step_pytest archives "running the archives on a system without libraries" "$plain" \
        tests/archives
}

stage_conda-forge() {
    once get_system bookworm || return
    step_test conda-forge "with conda-forge, as a user without sudo, apt and dpkg" \
        '^== ([0-9]+ passed|conda-forge)' \
        tests/systems/run --bare bookworm tests/systems/conda-forge
}

stage_debian13() {
    once get_system trixie || return
    step_test debian13 "installing as an ordinary user on a minimal Debian 13" '^== newcomer' \
        tests/systems/run trixie tests/systems/newcomer
}

# --- Stages that only ./check soak runs ---------------------------------------------

stage_clients-more() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    CALLSIGN_CONFORMANCE_ROUNDS=100 \
        step_pytest clients-more "running elections and watchers under 100 seeds of faults" \
        "$plain" -n "$waiting" -k no_overlap tests/conformance
    CALLSIGN_CONFORMANCE_PROGRAMS=300 \
        step_pytest balancer "freezing a follower behind a balancer with 300 programs" \
        "$plain" -k behind_a_balancer tests/conformance
}

stage_layouts-more() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    check_layouts layouts-more 20
}

stage_erlang-more() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    CALLSIGN_ERLANG_ROUNDS=50 \
        step_pytest erlang-more "running Erlang singletons under 50 seeds of faults" "$plain" \
        -n 3 tests/erlang/test_rounds.py
}

stage_drill-more() {
    check_drill drill-more 3
}

stage_lunatic-more() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_lunatic || return
    CALLSIGN_LUNATIC_ROUNDS=30 \
        step_pytest lunatic-more "running the chat under 30 seeds of faults" "$plain" \
        -n 3 tests/lunatic/test_chat_rounds.py
}

run_seeded_tests() { # SUITE OPTION...
    step_pytest "seeded-$1" "running the tests of tests/$1 that use the seed" "$plain" \
        -p tests.lib.only_seeded -n "$waiting" --dist loadgroup -m "not alone" \
        "${without_long[@]}" "${@:2}" "tests/$1"
}

stage_seeded() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_asan && once build_drivers || return
    once build_release
    once get_tool prometheus && get_tool consul || return
    CALLSIGN_ASAN_BUILDDIR=$top/build/check-asan run_seeded_tests cluster
    # The stage layouts-more runs that file.
    run_seeded_tests conformance --ignore tests/conformance/test_layouts.py
    run_seeded_tests consul
}

stage_debian13-more() {
    once get_system trixie || return
    step_test debian13-more "testing on a minimal Debian 13" '^== [0-9]+ passed' \
        tests/systems/run trixie env CALLSIGN_SEED="${CALLSIGN_SEED:-1}" \
        ./check unit smoke essentials lint sim cluster erlang
}
