# Runs all stages of ./check: weekly, and before release.yml packages a tag.
# Each stage has its own job, because together they take hours on a new machine.
name: all-stages

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        shell: bash  # with pipefail
        run: |
          ./check --list ci programs systems |
            jq -Rr '"stages=" + (split(" ") | tojson)' >>"$GITHUB_OUTPUT"

  stage:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    uses: ./.github/workflows/job.yml
    with:
      stage: ${{ matrix.stage }}
      minutes: 150
