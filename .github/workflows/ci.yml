name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    # The tests mount volumes, so they need a whole machine. doc/design/testing.md says which kernel.
    runs-on: ${{ vars.CI_RUNNER || 'ubuntu-latest' }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # its cache changes only with go.sum, and so would keep no new results
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/staticcheck
            ~/go/pkg/mod
          key: go-${{ github.sha }}
          restore-keys: go-
      # A pull request runs the tests that it can break, and a push to main runs all of them.
      - name: Run the checks
        env:
          FORM: ${{ github.event_name == 'schedule' && 'nightly' || '' }}
        run: |
          git config --global --add safe.directory "$PWD"
          sudo env PATH="$PATH" HOME="$HOME" .ci/run ${FORM:+"$FORM"}
          sudo chown -R "$USER" ~/.cache ~/go

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable # an older toolchain would be reported for its own faults
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
