name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: gcc:16
      # The tests of full disks mount small file systems, and those of killed processes need an init that reaps orphans.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
      # The container runs as root, and the runner's user owns the checkout. Git then refuses it, which fails `go build`.
      - name: Let git use the checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v5
        with:
          go-version: '1.27'
          cache-dependency-path: test/compat/client-go/go.sum
      # For the second tier, which runs on the pinned runtime.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          generate-run-shell: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: .ci/run
