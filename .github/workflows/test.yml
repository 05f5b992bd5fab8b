name: Test

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Changes run the jobs of the merge gate. Scheduled and manual runs start one job for each stage of the soak.
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      commands: ${{ steps.list.outputs.commands }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          case $GITHUB_EVENT_NAME in
            push | pull_request) commands=$(.ci/run --list-jobs | jq -Rnc '[".ci/run --job " + inputs]') ;;
            *) commands=$(scripts/soak --list | jq -Rnc '["scripts/soak " + inputs]') ;;
          esac
          echo "commands=$commands" >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.command }}
    needs: plan
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ startsWith(matrix.command, '.ci/run') && 90 || 300 }}
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.plan.outputs.commands) }}
    container:
      # Debian 12 with git and a supported Node.js. The scripts install everything else.
      image: node:20-bookworm
      # Fault injection needs namespaces, mounts and FUSE, and an init process that reaps killed nodes.
      options: --privileged --init
      # The deployment tests mount overlays, which cannot be stored on the container's own overlay.
      volumes: [/tmp, /var/tmp, /var/cache/invoke-kv-tests]
    env:
      CCACHE_MAXSIZE: 1G
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/ccache
            ~/.cache/invoke-kv
          # Each job of the gate builds different things. The soak starts from the cache of the release job.
          key: bookworm-${{ startsWith(matrix.command, '.ci/run') && matrix.command || 'soak' }}-${{ github.sha }}
          restore-keys: |
            bookworm-${{ matrix.command }}-
            bookworm-.ci/run --job release-
      - run: ${{ matrix.command }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            build/test-logs
            build/chaos-runs/*/report.html
            build-fuzz/tests/fuzz/found-*
