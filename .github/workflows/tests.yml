# Runs each step of scripts/test.sh in a job of its own: those of the full tier for a change, and all of them every night.
# The script has the lists of steps and installs what they need, so a new step needs no change here.
name: Tests

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch: # Runs the nightly tier by hand.

permissions:
  contents: read

concurrency:
  group: tests-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'nightly' || 'full' }}

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - id: list
        shell: bash # With pipefail.
        run: echo "steps=$(scripts/test.sh --list "$TIER" | jq --raw-input . | jq --slurp --compact-output .)" >>"$GITHUB_OUTPUT"

  test:
    needs: list
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: debian:12
      # Tests create network namespaces and mount file systems. The init process reaps what they kill.
      options: --privileged --init
    steps:
      - name: Install git, without which the checkout has no history
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends bzip2 ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          fetch-depth: 0 # The previous release is built from the history, which also tells the linters which files are new.
      - name: Install micromamba, with which the scripts get the toolchain and the servers that Debian lacks
        uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          init-shell: none
      - if: env.TIER == 'nightly'
        name: Select the long mode, with another seed each night
        run: printf 'TEST_LONG=1\nTEST_SEED=%s\n' "$GITHUB_RUN_NUMBER" >>"$GITHUB_ENV"
      - if: env.TIER == 'full'
        name: Fail on a skipped step or a compiler warning, as `scripts/test.sh full` does
        run: printf 'TEST_NO_SKIP=1\nTEST_WERROR=1\n' >>"$GITHUB_ENV"
      - run: scripts/test.sh ${{ matrix.step }}
