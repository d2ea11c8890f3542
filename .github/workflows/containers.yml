# Runs the manual's commands for Docker, Compose, Testcontainers and Helm on the runner's own engine.
# `cargo xtask test containers` runs the same tests in a virtual machine.
name: Containers

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false

      - name: Build the Containerfile with the manual's command
        run: |
          command=$(grep --max-count=1 '^docker build ' docs/deployment.md)
          bash -c "$command"
          docker save --output ringlog.oci.tar "$(docker images localhost/ringlog --format '{{.Repository}}:{{.Tag}}')"

      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: ringlog.oci.tar
          retention-days: 1
          if-no-files-found: error

  test:
    needs: image
    strategy:
      fail-fast: false
      matrix:
        engine: [docker, kubernetes]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      RINGLOG_TEST_ENGINE: ${{ matrix.engine }}
      RINGLOG_SKIPS: /tmp/skips
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: image
          path: target/release-artifacts
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          generate-run-shell: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false

      - name: Install Maven
        # The runner's own Maven only downloads it.
        run: |
          mvn -q -B dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"

      - name: Install the clients
        # Without root, the script builds no virtual machine.
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq --no-install-recommends socat
          testing/clients/install.sh --engines

      - name: Start Kubernetes
        if: matrix.engine == 'kubernetes'
        run: |
          echo "$PWD/.cache/deployment/bin" >>"$GITHUB_PATH"
          # kubectl supports servers within one minor version of its own.
          kind create cluster --image kindest/node:v1.34.3 --wait 5m
          # kind's volumes are directories, so only the claims grow.
          kubectl patch storageclass standard --patch '{"allowVolumeExpansion": true}'
          docker build --tag localhost/busybox:test - <<<'FROM busybox:stable'
          kind load docker-image localhost/busybox:test
          kind load image-archive target/release-artifacts/ringlog.oci.tar

      - name: Test
        run: |
          .cache/venv/bin/pytest "testing/clients/engines/test_$RINGLOG_TEST_ENGINE.py"
          # A skipped test has checked nothing.
          test ! -s "$RINGLOG_SKIPS"
