name: release
on:
  push: {tags: ["v*"]}

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write # the release
      packages: write # the image
      id-token: write # signatures
      attestations: write # provenance
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: actions/setup-go@4b73464bb391d4059bd26b0524d20df3927bd417 # v6.3.0
        with: {go-version-file: go.mod, cache: false}
      - uses: docker/setup-buildx-action@4d04d5d9486b7bd6fa91e7baf45bbb4f8b9deedd # v4.0.0
      - uses: sigstore/cosign-installer@ba7bc0a3fef59531c69a25acd34668d6d3fe6f22 # v4.1.0
      - uses: goreleaser/goreleaser-action@ec59f474b9834571250b370d4735c50f8e2d1e29 # v7.0.0
        with: {version: v2.11.2, install-only: true}
      - name: Build, sign and push
        id: release
        env:
          GITHUB_TOKEN: ${{ github.token }}
          IMAGE: ${{ vars.IMAGE }}
        run: |
          : "${IMAGE:?set this variable of the repository to host/owner/weir}"
          docker login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}" <<< "$GITHUB_TOKEN"
          make release RELEASEFLAGS=
          make docker IMAGE="$IMAGE:${GITHUB_REF_NAME#v}" \
            DOCKERBUILD="buildx build --platform linux/amd64,linux/arm64 --sbom=true --push --metadata-file bin/image.json"
          digest=$(jq --raw-output --exit-status '."containerimage.digest"' bin/image.json)
          cosign sign --yes "$IMAGE@$digest"
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
      - uses: actions/attest@59d89421af93a897026c735860bf21b6eb4f7b26 # v4.1.0
        with: {subject-checksums: bin/release/SHA256SUMS}
      - uses: actions/attest@59d89421af93a897026c735860bf21b6eb4f7b26 # v4.1.0
        with:
          subject-name: ${{ vars.IMAGE }}
          subject-digest: ${{ steps.release.outputs.digest }}
