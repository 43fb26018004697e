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
    if is_among "$1" "${default[@]}"; then
        needed= # set_up_languages has installed it
    elif is_among "$1" "${ci[@]}" clients lunatic sanitizers manual tests/cluster/*; then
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
        start_background_work packages systemd docker
    fi
}

# Starts the work of these stages that needs only CPU time and has no time limits.
start_background_work() { # STAGE...
    local stage
    [ "$mode" != soak ] || return 0
    for stage; do
        is_chosen "$stage" || continue
        case $stage in
        go | python) concurrently "build_$stage" ;;
        sanitizers) in_background build_tsan ;;
        docker) in_background build_archives ;;
        lunatic) once get_crates && in_background build_lunatic ;;
        packages) in_background build_debs && in_background build_archives ;;
        systemd) in_background build_debs ;;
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
    grep -lF "mark.$1" tests/cluster/*/test_*.py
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
    local -x TMPDIR=$memory_tmp TSAN_OPTIONS="suppressions='$top/tests/tsan-suppressions'"
    once build_tsan || return
    with_fixed_addresses step_pytest tsan-modules "copying modules between daemons under TSan" \
        "$top/build/check-tsan" -n "$jobs" --dist loadgroup \
        -k "not a_large_module" tests/cluster/lunatic/test_modules.py
}

check_threads() {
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

prepare_cluster_tests() {
    once build_plain || return
    once build_release
    once get_tool prometheus && once get_tool servers && once get_tool libmicrohttpd
}

stage_cluster() {
    local -x TMPDIR=$memory_tmp CALLSIGN_ASAN_BUILDDIR=$top/build/check-asan # for test_hostile.py
    once prepare_cluster_tests && once build_asan || return
    start_background_work sanitizers lunatic tidy # an earlier start would delay these builds
    step_pytest cluster "running the tests on real daemons" "$plain" \
        -n "$waiting" --dist loadgroup -m "not (alone or smoke) and (released or not essential)" \
        "${without_long[@]}" --deselect "$rehearsal" tests/cluster
}

# Runs a part of tests/cluster, with its long tests.
check_subject() { # NAME MARK-OR-NOTHING DIRECTORY
    local -x TMPDIR=$memory_tmp CALLSIGN_ASAN_BUILDDIR=$top/build/check-asan
    once prepare_cluster_tests || return
    if [ "$1" = limits ]; then
        once build_asan || return
    fi
    step_pytest "subject-$1" "running the tests on real daemons" "$plain" \
        -n "$waiting" --dist loadgroup -m "${2:+$2 and }not alone" --deselect "$rehearsal" "$3"
    local wrapper=(sh -c '"$@" || [ $? -eq 5 ]' sh) # 5 means that no test has the marks
    step_pytest "subject-$1-alone" "running those that need the whole machine" "$plain" \
        -m "${2:+$2 and }alone" "$3"
}

stage_manual() {
    check_subject manual manual tests/cluster
}

stage_alone() {
    local -x TMPDIR=$memory_tmp
    once build_plain || return
    step_pytest alone "running the tests that need the whole machine" "$plain" \
        -m alone tests/cluster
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
    run_long_tests compatibility
    chaos_long_modes
}

# The longest partition lasts 15 s here, and a minute by default.
chaos() { # MODE
    local -x TMPDIR=$disk_tmp
    once get_porcupine || return
    step_test "chaos-$1" \
        "faults on real daemons: tests/chaos/run $1" '^chaos: (seed=|link |planted |FOUND |FAIL)' \
        env CALLSIGN_BUILDDIR="$plain" CHAOS_SECONDS=15 tests/chaos/run "$1"
}

chaos_long_modes() {
    chaos links
    chaos values
    chaos self-test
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
    if [ "$mode" != soak ] && is_chosen erlang && once build_erlang; then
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
stage_go() {
    local -x TMPDIR=$memory_tmp
    once build_plain || return
    start_python
    once build_go || return
    step_test go "testing the client for Go" '^ok ' \
        env --chdir=client/go CALLSIGN_BIN="$plain/callsign" \
        go test -vet=off -count=1 -parallel "$waiting" ./...
}

stage_python() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_python || return
    step_test python "checking and testing the client for Python" ' passed' \
        client/python/check "$plain" -n "$waiting"
}

# Each test starts 22 programs, and its replicas have the default election timeout.
check_layouts() { # NAME SEEDS
    CALLSIGN_LAYOUT_SEEDS=$2 \
        step_pytest "$1" "failing a replica behind addresses, host names and a balancer" "$plain" \
        -n $((jobs * 3)) tests/conformance/test_layouts.py
}

# CI has no time for the rules about finding a cluster and about watches. `clients` runs them.
rules_of_clients=(tests/conformance/test_{cluster,member,connection}_rules.py
    tests/conformance/test_{settings,outages,value_proxies,watch_copies,watches}.py)

# Without loadgroup, one worker gets dozens of consecutive slow tests, and the others end early.
stage_conformance() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers || return
    step_pytest conformance "running the rules of locks, leases and sessions" "$plain" \
        -n "$waiting" --dist loadgroup "${without_long[@]}" "${rules_of_clients[@]/#/--ignore=}" \
        --ignore tests/conformance/test_layouts.py tests/conformance
}

check_generators() {
    get_generators || return
    step_test generators "generating clients from openapi.json, and running them" '^ok' \
        tests/generators/run "$plain"
}

stage_clients() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_drivers && once build_services || return
    once build_release
    check_generators
    step_pytest client-rules "running the other rules that all clients obey" "$plain" \
        -n "$waiting" --dist loadgroup "${rules_of_clients[@]}"
    step_pytest services "running the recipes in real servers" "$plain" \
        -m "not alone" tests/services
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
    once build_plain && once build_released_programs || return
    step_pytest compatibility "running the last release beside this version" "$plain" \
        -n "$waiting" --dist loadgroup "${without_long[@]}" tests/compatibility
}

# A drill mostly waits for leases, but gives no verdict on a starved machine.
stage_drill() {
    local -x TMPDIR=$memory_tmp
    once build_plain && once build_erlang || return
    once get_linters && once build_java || return
    step drill-build "building the programs for the drill" tests/drill/build "$plain" || return
    step_pytest drill "drilling the examples, and programs with planted bugs" "$plain" \
        -n $((jobs * 6)) --dist loadgroup --timeout=900 tests/drill
}

stage_tidy() {
    once build_plain || return
    step_test tidy "looking for bugs with clang-tidy" '^tidy:' \
        env TIDY_CACHE="$passes/tidy" make --no-print-directory -C "$plain" tidy
}

check_site() {
    get_mkdocs || return
    step_test site "building the manual as a site" '^site:' tools/build-site
}

# It tests the archive, not the optimizer.
stage_dist() {
    local -x DISTCHECK_CONFIGURE_FLAGS="--with-pic CFLAGS='$unoptimized'" CONFIG_SHELL=/bin/sh
    once build_plain || return
    check_site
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
    once build_asan && once get_tool prometheus && once get_tool servers || return
    rm -rf "$reports"
    mkdir "$reports"
    step_pytest commands-asan "testing the gateway and callsign run with ASan and UBSan" \
        "$top/build/check-asan" -n "$waiting" --dist loadgroup -m "not (alone or released)" \
        tests/cluster/{gateway/test_gateway,run/test_run}*.py \
        tests/compatibility/test_gateway_upgrade.py
    # shellcheck disable=SC2016 # an argument of sh
    step_test asan-reports "looking for reports of the sanitizers" . \
        sh -c '! grep -rE -A 30 "ERROR: |runtime error:" "$1"' sh "$reports"
}

check_daemons_with_asan() {
    once build_asan || return
    step_pytest cluster-asan "running tests on daemons with ASan and UBSan" \
        "$top/build/check-asan" -n "$waiting" --dist loadgroup \
        tests/cluster/*/test_{api,datadir,failover,names,process}.py
}

stage_sanitizers() {
    check_daemons_with_asan
    run_sanitized_commands
    check_threads
    tsan_modules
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

check_debs() {
    once get_system bookworm && once get_system trixie && once get_engine || return
    once build_debs || return
    once build_release
    step_pytest packages "installing and purging packages; the commands for installing" "$plain" \
        tests/packages
}

stage_packages() {
    check_debs
    once build_plain && once build_archives || return
    step_pytest archives "running the archives on a system without libraries" "$plain" \
        tests/archives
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

stage_newcomer() {
    once get_system bookworm && once get_system trixie || return
    step_test conda-forge "with conda-forge, as a user without sudo, apt and dpkg" \
        '^== ([0-9]+ passed|conda-forge)' \
        tests/systems/run --bare bookworm tests/systems/conda-forge
    step_test debian13 "installing as an ordinary user on a minimal Debian 13" '^== newcomer' \
        tests/systems/run trixie tests/systems/newcomer
}
