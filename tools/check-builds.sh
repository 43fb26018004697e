# shellcheck shell=bash disable=SC2154 # ./check sets the directories and the numbers of jobs
# What the stages of ./check download and build. Each function runs at most once, and continues from
# the last ./check.

# --- Downloads. The names of their steps end with "-get". ---------------------------

install_deps() { # WHAT
    step "deps-$1-get" "installing what is missing" tools/install-deps "$1" &&
        indent <"$logs/deps-$1-get.log"
}

get_tool() { # NAME
    step "$1-get" "installing $1, if the cache lacks it" "tools/get-$1"
}

use_go() {
    local directory
    step toolchain-go-get "installing Go, if it is missing or too old" tools/get-toolchain go &&
        directory=$(tools/get-toolchain go) || return
    if [ ! "$directory/go" -ef "$(command -v go)" ]; then
        PATH=$directory:$PATH
        unset GOROOT
    fi
}

use_python() {
    local directory
    step toolchain-python-get "installing pytest, and Python if it is missing or too old" \
        tools/get-toolchain python && directory=$(tools/get-toolchain python) || return
    PATH=$directory:$PATH
}

# Not at the low priority of lint: on a busy machine, the downloads would time out.
get_linters() {
    get_tool linters
}

get_generators() {
    step generators-get "installing the generators, unless they are cached" \
        tests/generators/run --prepare
}

get_mkdocs() {
    step mkdocs-get "installing MkDocs, unless it is cached" tools/build-site --prepare
}

check_rust() {
    step rust-version "checking the version of Rust" lunatic/runtime/check-rust
}

get_crates() {
    once check_rust &&
        step crates-get "downloading the crates of lunatic, unless they are cached" \
            cargo fetch --locked --target "$(cargo -vV | sed -n 's/^host: //p')" \
            --manifest-path lunatic/runtime/Cargo.toml
}

# Unlike `cargo fetch`, this leaves out the runtime of lunatic.
get_driver_crates() {
    once check_rust &&
        step driver-crates-get "downloading the crates of the client, unless they are cached" \
            cargo tree --locked --no-default-features \
            --manifest-path lunatic/registry-api/Cargo.toml
}

get_maven_packages() {
    step java-get "downloading what the client for Java needs" client/java/check --download
}

get_porcupine() {
    step porcupine-get "downloading porcupine, unless it is cached" \
        env --chdir=tests/chaos go mod download
}

get_system() { # SUITE
    step "$1-get" "making a minimal Debian $1, unless it is cached" python3 tests/lib/roots.py "$1"
}

get_machine() {
    step machine-get "making the system of the virtual machine, unless it is cached" \
        env PYTHONPATH=tests/lib python3 tests/systemd/guest.py
}

# --- Builds -------------------------------------------------------------------------

generate_configure() {
    if [ ! -e Makefile.in ] || [ configure.ac -nt configure ]; then
        step autogen "generating configure" ./autogen.sh
    fi
}

# With huge pages, the compiler is about a tenth faster.
compile=(env GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=4194304 make -j"$jobs")

# libtool runs for each link, and takes a third of the time if its shell is dash instead of bash.
configure_and_make() { # NAME WHAT TARGETS OPTION...
    local dir=build/check-$1 name=$1 what=$2 targets=$3
    shift 3
    mkdir -p "$dir"
    [ -e "$dir/Makefile" ] || step "$name-configure" "configuring $what" \
        env --chdir="$dir" CONFIG_SHELL=/bin/sh ../../configure --enable-werror "$@" || return
    # shellcheck disable=SC2086 # one word a target
    step "$name-build" "compiling $what" "${compile[@]}" -C "$dir" $targets
}

# -g1 is enough for backtraces, and compiles and links faster than -g.
plain_cflags=${CFLAGS:--O2 -g1}

# With --with-pic, the static library has the objects of the shared one, which ccache provides.
build_plain() {
    configure_and_make plain "with warnings as errors" "all-am cluster-programs tests/sim/sim" \
        --with-pic CFLAGS="$plain_cflags"
}

# Without optimization, gcc does not know the ranges of numbers. Older clang lacks the warnings.
unoptimized="-O0 -Wno-format-overflow -Wno-format-truncation -Wno-unknown-warning-option"

# Optimizing the tests' own code takes longer than it saves. What they test is from build_plain.
build_unit_tests() {
    step unit-build "compiling the unit tests" "${compile[@]}" -C "$plain" check TESTS= \
        CFLAGS="$plain_cflags $unoptimized -U_FORTIFY_SOURCE"
}

# Fills Go's cache, mostly with the standard library.
build_go() {
    step go-build "compiling the client for Go" \
        env --chdir=client/go GOGC=400 go build ./... testing
}

build_python() {
    step python-get "installing what the client for Python needs" \
        client/python/check --download || return
    step python-build "installing the client for Python" client/python/check --prepare
}

# Fills Python's cache. Otherwise all workers of pytest compile the same files at the same time.
build_cluster_tests() {
    local files
    mapfile -t files < <(files_with_mark smoke && files_with_mark essential)
    step cluster-tests-build "compiling the tests on real daemons" env CALLSIGN_BUILDDIR="$plain" \
        python3 -m pytest -p no:cacheprovider --collect-only -qq "${files[@]}"
}

# With cached objects, most of these builds is linking, which lld does faster than ld.
sanitized=(--disable-static CFLAGS='-O1 -g1' LDFLAGS=-fuse-ld=lld)

build_asan() {
    local targets=all
    if is_chosen asan; then
        targets="check TESTS=" # also builds the unit tests
    fi
    configure_and_make asan "with ASan and UBSan" "$targets" \
        --enable-debug --enable-asan --enable-ubsan "${sanitized[@]}"
}

build_tsan() {
    # shellcheck disable=SC2016 # a variable of make
    configure_and_make tsan "with TSan" 'check TESTS= check_PROGRAMS=$(threaded_tests)' \
        --enable-debug --enable-tsan "${sanitized[@]}"
}

# Fails without a failed step if git does not have the release.
build_release() {
    step release "building the last release, unless it is cached" python3 tests/lib/release.py
}

build_lunatic() {
    once get_crates || return
    step lunatic-build "building lunatic, unless it is cached" \
        env RUSTC_WRAPPER="$top/lunatic/registry-api/rustc" tools/get-lunatic &&
        step examples-build "compiling the example guests" tools/build-guests lunatic/examples &&
        step typed-build "compiling the guest crate" tools/build-guests tests/lunatic/typed &&
        step puppet-build "compiling the test guest" tools/build-guests tests/lunatic/puppet
}

build_erlang() {
    step erlang-build "compiling the client for Erlang" client/erlang/compile "$plain"
}

build_java() {
    step java-build "compiling the client for Java" client/java/check --classpath "$plain"
}

build_drivers() {
    once get_driver_crates && once build_python || return
    once build_erlang && once build_java && once get_linters || return
    step drivers "building the drivers of the clients" tests/conformance/build "$plain"
}

build_released_programs() {
    once build_release && once build_drivers || return
    step released-programs "building the programs of the last release with both libraries" \
        tests/compatibility/build "$plain"
}

build_services() {
    step services-build "building the services of the recipes" tests/services/build "$plain"
}

build_debs() {
    get_tool libraft || return
    step debs-build "building the Debian packages" deploy/build-deb build/check-debs
}

get_engine() {
    step engine-get "making the systems with Docker and with services, unless they are cached" \
        python3 tests/lib/engine.py
}

build_archives() {
    step archives-build "building the archives" deploy/build-archive
}

# ./check prepare. A failure leaves out only what depends on it.
fill_caches() {
    install_deps release && use_go && use_python || return
    get_linters
    get_tool prometheus
    get_tool servers
    get_tool libmicrohttpd
    get_tool kubernetes
    get_tool typescript
    get_mkdocs
    get_porcupine
    get_system bookworm
    get_system trixie
    get_machine
    get_engine
    once get_crates
    build_python
    get_maven_packages
    # The rest mostly compiles.
    # shellcheck disable=SC2034 # for step
    local wrapper=(setsid --wait "${low_priority[@]}")
    get_generators
    get_tool consul
    build_lunatic
    build_release
}
