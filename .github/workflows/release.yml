# Builds the files of a release as artifacts of the run, after all stages have passed.
# It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  stages:
    uses: ./.github/workflows/all-stages.yml

  files:
    needs: stages
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The image has no git, so the checkout has no history, and the packages get the plain version.
    container: debian:bookworm
    steps:
      - uses: actions/checkout@v7
      - name: Compare the tag with the version
        run: grep -Fx "AC_INIT([callsign], [${GITHUB_REF_NAME#v}])" configure.ac
      - run: apt-get update && apt-get install --yes ca-certificates curl
      - run: tools/install-deps package archive
      - run: deploy/build-deb
      - run: deploy/build-archive
      - uses: actions/upload-artifact@v7
        with:
          name: archives-and-packages
          if-no-files-found: error
          path: |
            build/archive/*.tar.xz
            build/archive/SHA256SUMS
            build/deb/*.deb

  image:
    needs: stages
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: docker build --tag "callsign:${GITHUB_REF_NAME#v}" --file deploy/container/Dockerfile .
      - run: docker save --output callsign-image.tar "callsign:${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v7
        with:
          name: image
          if-no-files-found: error
          path: callsign-image.tar
