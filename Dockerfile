# Builds the same image as `make image`, from source. See docs/install.md.
ARG GO_IMAGE=golang:1.27

FROM --platform=$BUILDPLATFORM $GO_IMAGE AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
ARG VERSION=0.0.0
RUN GOARCH=$TARGETARCH make build VERSION=$VERSION
RUN make -o build rootfs ROOTFS=/rootfs

FROM scratch
ARG VERSION=0.0.0
ARG REVISION
COPY --from=build /rootfs/ /
LABEL org.opencontainers.image.title="Sluice"
LABEL org.opencontainers.image.description="Edge gateway with a local spool, and a RocketMQ-compatible name server and broker"
LABEL org.opencontainers.image.source="https://github.com/sluicemq/sluice"
LABEL org.opencontainers.image.version="$VERSION"
LABEL org.opencontainers.image.revision="$REVISION"
ENV PATH=/usr/bin
ENV SLUICE_CONFIG=/etc/sluice/sluice.yaml
WORKDIR /var/lib/sluice
VOLUME /var/lib/sluice
USER 65532:65532
EXPOSE 9800/tcp 9801/tcp 9880/tcp
ENTRYPOINT ["/usr/bin/sluice"]
CMD ["run"]
