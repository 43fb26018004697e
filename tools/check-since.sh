# shellcheck shell=bash
# What ./check since REV runs in addition to the default level.

# Prints the levels, stages and files of tests/cluster that a change of PATH needs. The first row
# that matches counts. In its patterns, * also matches a slash.
needs_of() { # PATH
    case $1 in
    # Pages
    CHANGELOG.md | .github/* | docs/decisions/* | docs/images/*) ;;
    *.md | docs/*.[1-8])
        echo 'test_blocks.py test_chart.py test_deploy.py test_deploy_secrets.py test_examples.py'
        echo 'test_gateway_manual.py test_gateway_monitoring.py test_last_writes.py'
        echo 'test_library*.py test_maintenance.py test_metrics.py test_openapi.py'
        echo 'test_console_access.py test_operations.py test_run_proxy.py'
        echo 'test_run_rest.py test_snapshot_files.py'
        echo 'test_run_cron.py test_run_signals.py test_run_watchdog.py test_sandbox.py'
        echo 'test_teams.py test_texts.py test_total_loss.py test_tutorial.py test_command_usage.py'
        ;;

    # The files of one stage
    tests/cluster/setup/test_operations.py) echo clients "${1##*/}" ;;
    tests/cluster/test_*.py) echo "${1##*/}" ;;
    check | .ci/* | tools/check-*.sh) echo all ;;
    tests/unit/* | tests/sim/* | tests/fuzz/*) echo asan tsan ;;
    tests/archives/*) echo archives ;;
    deploy/archive/* | deploy/build-archive) echo archives docker ;;
    tests/bench/*) echo long 'test_check_bench.py' ;;
    tests/chaos/*) echo chaos chaos-more lunatic ;;
    tests/compatibility/*) echo compatibility 'test_check_compatibility.py' ;;
    tests/conformance/* | tests/services/*) echo clients compatibility long ;;
    tests/consul/* | consul/examples/* | tools/get-consul) echo consul ;;
    tests/docker/*) echo docker ;;
    tests/drill/*) echo drill ;;
    tools/get-typescript | tools/typescript/*) echo node ;;
    tests/erlang/*) echo erlang ;;
    tests/generators/*) echo generators ;;
    tests/kubernetes/* | tools/get-kubernetes) echo kubernetes ;;
    tests/lunatic/* | tools/get-lunatic) echo lunatic ;;
    tests/packages/*) echo packages ;;
    tests/stored/* | tests/lib/stored.py | tests/lib/replay.c)
        echo 'test_stored*.py test_gateway_views.py'
        ;;
    tests/systemd/*) echo systemd ;;
    tests/systems/* | quickstart | tools/conda-forge.yml) echo conda-forge debian13 ;;
    tests/long-tests) echo all long ;;
    tests/lib/packages.py | tests/lib/roots.py) echo packages docker systemd debian13 ;;
    tests/lib/engine.py) echo packages docker ;;
    tests/lib/release.py) echo all compatibility ;;
    mkdocs.yml | tools/build-site | tools/site/*) echo site ;;
    tools/check-dist | tools/check-musl) echo dist ;;
    tools/dependencies | tools/install-deps | tools/get-libraft | tools/unpack-deb | \
        tools/get-toolchain | tools/toolchains | tests/requirements.txt | .python-version)
        echo all conda-forge debian13
        ;;
    Makefile.am | */local.am | configure.ac | m4/*) echo all dist ;;
    deploy/container/* | .dockerignore) echo packages docker 'test_deploy*.py' ;;
    deploy/debian/callsignd.postinst) echo packages systemd 'test_deploy.py test_stored*.py' ;;
    deploy/debian/* | deploy/systemd/* | deploy/build-deb) echo packages systemd 'test_deploy.py' ;;
    deploy/helm/* | deploy/kubernetes/*) echo kubernetes 'test_chart.py' ;;

    # The product
    command/drill/*) echo drill 'test_drill.py' ;;
    command/run/*) echo chaos drill 'test_run*.py' ;;
    client/examples/Election.java | client/examples/election.mts) echo node java drill ;;
    command/sandbox/* | client/examples/*) echo all drill ;;
    command/kubernetes/* | src/setup/pod*) echo all kubernetes ;;
    http/console/*) echo 'test_console*.py test_gateway_views.py' ;;
    http/openapi.json) echo generators 'test_openapi.py' ;;
    consul/*) echo all consul ;;
    client/go/example/* | client/go/internal/ledger/*) echo go clients drill ;;
    client/python/example.py) echo python clients drill ;;
    client/go/*) echo go clients compatibility ;;
    client/python/*) echo python clients compatibility ;;
    client/erlang/*) echo erlang clients compatibility ;;
    client/node/*) echo node clients drill ;;
    client/java/*) echo java clients drill ;;
    client/*) echo all compatibility ;;
    lunatic/registry-api/*) echo lunatic clients compatibility ;;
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
