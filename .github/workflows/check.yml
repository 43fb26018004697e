name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 80
    container:
      image: golang:1.26-bookworm  # Debian 12 with git, and a newer Go than its own
      # Tests create namespaces and mounts, and leave orphans. Overlays need a /tmp that is none.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # the tests build earlier releases
          persist-credentials: false
      - run: git config --system safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v5
        with:
          name: check-logs
          path: build/check-logs
