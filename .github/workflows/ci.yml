name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  both-tiers:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1-bookworm
      # The tests need io_uring, namespaces and mounts.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare
      - uses: ./.github/actions/languages
      - run: .ci/run
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: results
          path: tests/.work/results
          include-hidden-files: true

  default-tier:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        rust: [oldest, stable]
    container:
      image: rust:1-bookworm
      # The tests need io_uring, namespaces and mounts.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare ${{ matrix.rust }}
      - uses: ./.github/actions/languages
      - run: tests/run
