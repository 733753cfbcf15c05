# Builds the packages of a tag such as v0.3.0, scans and signs them, attaches them to a draft of its release, and pushes the
# image to GitHub's registry.
# It runs no tests: `scripts/release.py check` has run them before the tag.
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
          apt-get install -y -qq --no-install-recommends bzip2 ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - name: Install micromamba, with which the scripts get the toolchain
        uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          init-shell: none
      - run: scripts/package.sh ${{ matrix.option }} build/packages
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: ${{ matrix.architecture }}
          path: build/packages/tidemark[-_]*
          if-no-files-found: error

  # This job has no rights, because it runs a scanner with a database from the internet.
  sboms:
    needs: packages
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          merge-multiple: true
          path: build/packages
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          environment-name: tools
          create-args: syft=1.44.0 grype=0.110.0
          init-shell: none
      - run: micromamba run --name tools scripts/sbom.py build/packages
      - name: Scan for known vulnerabilities
        run: |
          for sbom in build/packages/*.cdx.json; do
            micromamba run --name tools grype "sbom:$sbom" --only-fixed --fail-on high
          done
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: sboms
          path: build/packages/*.cdx.json
          if-no-files-found: error

  publish:
    needs: [packages, sboms]
    runs-on: ubuntu-24.04
    permissions:
      attestations: write
      contents: write
      id-token: write # Signatures have the identity of this workflow, and need no key.
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          merge-multiple: true
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          environment-name: tools
          create-args: cosign=3.0.4
          init-shell: none
      # The names of the files have the version of the program, so this fails if the tag has another one.
      - name: Push and sign one image for both architectures
        id: image
        run: |
          version=${GITHUB_REF_NAME#v}
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          images=()
          for file in "tidemark-$version-image.tar" "tidemark-$version-image-arm64.tar"; do
            architecture=$(skopeo inspect --format '{{.Architecture}}' "oci-archive:$file")
            skopeo copy --digestfile digest "oci-archive:$file" "docker://$name:$version-$architecture"
            images+=("$name@$(cat digest)")
            micromamba run --name tools cosign attest --yes --type cyclonedx --predicate "$file.cdx.json" "${images[-1]}"
          done
          docker buildx imagetools create --tag "$name:$version" "${images[@]}"
          digest=$(docker buildx imagetools inspect "$name:$version" --format '{{json .Manifest}}' | jq --raw-output .digest)
          micromamba run --name tools cosign sign --yes --recursive "$name@$digest"
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >>"$GITHUB_OUTPUT"
      - name: Record the provenance of the image
        uses: actions/attest-build-provenance@e8998f949152b193b063cb0ec769d69d929409be # v2.4.0
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      - name: Sign the checksums of the packages and the SBOMs
        run: |
          sha256sum tidemark[-_]* >SHA256SUMS
          micromamba run --name tools cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
      - name: Record the provenance of these files
        uses: actions/attest-build-provenance@e8998f949152b193b063cb0ec769d69d929409be # v2.4.0
        with:
          subject-checksums: SHA256SUMS
      - name: Draft the release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." tidemark[-_]* SHA256SUMS*
