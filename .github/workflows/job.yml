# One job in the container for tests. The other workflows call it.
name: job

on:
  workflow_call:
    inputs:
      stage:
        description: A stage of ./check, or "soak". Without one, the job runs .ci/run.
        type: string
      minutes:
        description: The time limit.
        type: number
        required: true

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: golang:1.27-bookworm  # Debian 12 with git and Go; ./check installs Python
      # Tests create namespaces and mounts, and leave orphans. Overlays need a /tmp that is none.
      # ./check keeps the data of clusters in /dev/shm if 8 GiB are free and programs can run there.
      options: --privileged --init --volume /tmp --shm-size=10g
    steps:
      - run: mount -o remount,exec /dev/shm  # Docker mounts it with noexec
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # the tests build earlier releases
          persist-credentials: false
      - run: git config --system safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - name: Install Rust, which the client for lunatic needs
        run: |
          curl --proto '=https' -sSf https://sh.rustup.rs |
            sh -s -- -y --profile minimal --component clippy,rustfmt
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - if: ${{ !inputs.stage }}
        run: .ci/run
      - if: inputs.stage
        name: Build the release that earlier stages would have built
        run: |
          tools/install-deps test
          python3 tests/lib/release.py
      - if: inputs.stage
        run: ./check $STAGE
        env:
          STAGE: ${{ inputs.stage }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: check-logs-${{ inputs.stage || 'ci' }}
          path: build/check-logs
