# Builds what a release consists of, and attaches it to a draft. It pushes to no package index or image registry.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write # for the draft

jobs:
  build:
    runs-on: ubuntu-24.04 # has Docker, helm and gh
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: echo "VERSION=${GITHUB_REF_NAME#v}" >> "$GITHUB_ENV"
      - name: wheels of server and client
        run: make dist
      - name: the tag is the version of the wheel, of the chart's image and of a finished changelog
        run: |
          test -f "dist/quorate-$VERSION-py3-none-any.whl"
          grep --fixed-strings --line-regexp "appVersion: \"$VERSION\"" deploy/chart/Chart.yaml
          grep --fixed-strings "## $VERSION" CHANGELOG.md | grep --invert-match "not yet released"
      - name: the wheel installs and runs
        run: |
          python3 -m venv "$RUNNER_TEMP/installed"
          "$RUNNER_TEMP/installed/bin/pip" install --quiet --constraint constraints.txt "dist/quorate-$VERSION-py3-none-any.whl"
          "$RUNNER_TEMP/installed/bin/quorate" --version
      - name: image
        run: |
          docker build --tag "quorate:$VERSION" .
          docker run --rm "quorate:$VERSION" --version
          docker save --output "dist/quorate-image-$VERSION-amd64.tar" "quorate:$VERSION"
          gzip "dist/quorate-image-$VERSION-amd64.tar"
      - name: chart
        run: helm package --version "$VERSION" deploy/chart --destination dist
      - name: checksums
        run: cp ../constraints.txt . && sha256sum -- * > SHA256SUMS
        working-directory: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
