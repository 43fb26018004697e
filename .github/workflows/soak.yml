# Searches for faults with new seeds. The log has the command that repeats a failure.
name: soak

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    uses: ./.github/workflows/job.yml
    with:
      stage: soak
      minutes: 240
