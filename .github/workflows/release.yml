# Publishes a release when a version tag is pushed. See "Releasing" in docs/development.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  REGISTRY: ghcr.io

jobs:
  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container:
      # The image's base files come from this distribution's packages.
      image: rust:1.100-bookworm
      # The tests create namespaces and mount file systems.
      options: --privileged
      # The container's own root is an overlay, which the tests' overlays should not be stacked on.
      volumes: ["/tmp"]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          generate-run-shell: false

      - name: Build
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          cargo xtask release --tag "$GITHUB_REF_NAME" --image "$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/ringlog"

      - name: Test
        env:
          RINGLOG_SKIPS: /tmp/skips
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends iproute2 kcat skopeo systemd umoci
          micromamba create -y -q -p "$PWD/.cache/venv" --override-channels -c conda-forge python=3.15 pip
          .cache/venv/bin/pip install --quiet --requirement testing/clients/requirements.txt
          .cache/venv/bin/pytest testing/clients/test_artifacts.py
          # A skipped test has checked nothing.
          test ! -s "$RINGLOG_SKIPS"

      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.architecture }}
          path: target/release-artifacts/
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: built

      - name: Merge the architectures
        # Both jobs build the chart. If their archives differed, one of the two checksums would fail.
        run: |
          mkdir release
          cp built/amd64/* release/
          cp built/arm64/* release/
          sort --unique built/*/SHA256SUMS | sort --key 2 >release/SHA256SUMS
          cd release
          sha256sum --check SHA256SUMS

      - name: Push the image and the chart
        working-directory: release
        run: |
          version=${GITHUB_REF_NAME#v}
          owner=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}
          image=$owner/ringlog
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"

          for architecture in amd64 arm64; do
            skopeo copy "oci-archive:ringlog-$version-linux-$architecture.oci.tar" "docker://$image:$version-$architecture"
          done
          tags=(--tag "$image:$version")
          [[ $version == *-* ]] || tags+=(--tag "$image:latest")
          docker buildx imagetools create "${tags[@]}" "$image:$version-amd64" "$image:$version-arm64"
          helm push "ringlog-$version.tgz" "oci://$owner/charts"

      - name: Create the GitHub release
        run: |
          options=(--verify-tag --title "Ringlog ${GITHUB_REF_NAME#v}" --generate-notes)
          [[ $GITHUB_REF_NAME != *-* ]] || options+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${options[@]}" release/*
