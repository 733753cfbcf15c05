# Builds the packages of a tag such as v0.3.0, attaches them to a draft of its release, and pushes the image to GitHub's registry.
# It runs no tests: `scripts/release.py check` has recorded them in tests/release-record.jsonl.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    container: debian:12
    strategy:
      matrix:
        include:
          - { architecture: amd64, option: "" }
          - { architecture: arm64, option: --arm64 }
    steps:
      - name: Install git, from which the program gets its commit
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - run: scripts/package.sh ${{ matrix.option }} build/packages
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: build/packages/tidemark[-_]*
          if-no-files-found: error

  publish:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      # The names of the files have the version of the program, so this fails if the tag has another one.
      - name: Push one image for both architectures
        run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$version
          echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          skopeo copy "oci-archive:tidemark-$version-image.tar" "docker://$image-amd64"
          skopeo copy "oci-archive:tidemark-$version-image-arm64.tar" "docker://$image-arm64"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Draft the release
        run: |
          sha256sum tidemark[-_]* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." tidemark[-_]* SHA256SUMS
