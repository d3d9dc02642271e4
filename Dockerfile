# make docker, which builds what is published, takes this image from the Makefile.
ARG GO_IMAGE=golang:1.27.5-bookworm
FROM --platform=${BUILDPLATFORM:-linux} ${GO_IMAGE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
RUN GOARCH=$TARGETARCH make build

# The binary and the certificates by which it knows Stripe. No shell, no root.
FROM scratch
LABEL org.opencontainers.image.source=https://github.com/weir-relay/weir org.opencontainers.image.licenses=Apache-2.0
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/bin/weir /weir
USER 65532:65532
ENTRYPOINT ["/weir"]
CMD ["help"]
