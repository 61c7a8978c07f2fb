name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "parts=$(tests/run --parts | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  # Each part draws a new base seed, and prints it.
  full:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    container:
      image: rust:1-bookworm
      # The tests need io_uring, namespaces and mounts. The part `containers` makes control groups beside its own.
      options: --privileged --init --cgroupns=host
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Some tests build the last release from its commit.
          fetch-depth: 0
      - run: .ci/prepare
      # It also installs micromamba, by which the part `containers` gets Kubernetes and Helm.
      - uses: ./.github/actions/languages
      - run: tests/run --full ${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: results-${{ matrix.part }}
          path: tests/.work/results
          include-hidden-files: true

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: rust:1-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare
      - run: tests/setup/wide cargo-deny
      - run: tests/.work/cargo-deny/bin/cargo-deny --locked check advisories
