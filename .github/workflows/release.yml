# Builds the files of scripts/release, and attaches them to the release of a tag. docs/building.md lists the files.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # Debian 12 with git and a supported Node.js. The script installs everything else.
      image: node:20-bookworm
      # buildah needs namespaces and overlays, which cannot be stored on the container's own overlay.
      options: --privileged --init
      volumes: [/var/lib/containers, /var/tmp]
    steps:
      - uses: actions/checkout@v4
        with:
          # The version is derived from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build-release/
          if-no-files-found: error

  # Only this job can write to the repository, and it runs none of the repository's code.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
      - name: Attach the files
        # The release already exists if the owner created the tag together with it.
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" --clobber ./*
          else
            gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" \
              --notes "docs/building.md describes these files. SHA256SUMS has their checksums." ./*
          fi
