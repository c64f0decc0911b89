# CONTRIBUTING.md describes these targets. `make build` and `make test` need nothing but Go.

# Of binaries and packages: the tag of this commit, or else one that rises with every commit.
VERSION ?= $(shell git describe --tags --exact-match 2>/dev/null || echo 0.0.$$(git rev-list --count HEAD 2>/dev/null || echo 0))
ARCHS ?= amd64 arm64 arm riscv64
# Largest amd64 binary, in bytes. The limit catches accidents; it is no reason to do without a library.
LIMIT := 50000000
# What lint, race, stress and system look at.
PACKAGES ?= ./...
# Further flags for any suite or benchmark, as in: make soak TESTFLAGS='-duration 1h -seed 17'
TESTFLAGS ?=

# Tests are compiled as the binary is, so that they share Go's build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(shell go env GOFLAGS) -trimpath

# The tag leaves out the gRPC library's tracing pages, which cost 5 MB.
BUILD = go build -tags grpcnotrace -ldflags '-s -w -X github.com/sluicemq/sluice/internal/observe/version.stamp=$(VERSION)'
SUITE = go test -count 1 -vet off -timeout 55m

.PHONY: build test lint race stress system sweeps release-check interop destinations destinations-kafka conformance faults \
	auto-failover soak console service container scale examples dist cross cross-client packages image rootfs

build:
	$(BUILD) -o bin/sluice ./cmd/sluice

test:
	go test -short ./... $(TESTFLAGS)

lint: bin/golangci-lint
	.ci/lint $(PACKAGES)

race:
	CGO_ENABLED=1 $(SUITE) -race $(PACKAGES) $(TESTFLAGS)

stress:
	$(SUITE) -overlay "$$(go run ./test/stress -odds $(or $(ODDS),50) bin/stress)" $(PACKAGES) -count 10 $(TESTFLAGS)

# Suites behind a build tag. Where the tests mostly wait, several run at once.

system:
	$(SUITE) -tags system $(PACKAGES) $(TESTFLAGS)

sweeps:
	$(SUITE) -tags sweep ./spool/... $(TESTFLAGS)

release-check:
	$(SUITE) -tags release ./test/release $(TESTFLAGS)

interop:
	$(SUITE) -tags interop -parallel 3 ./test/interop $(TESTFLAGS)

destinations:
	test/destinations/python/run install
	test/destinations/aedes/run install
	$(SUITE) -tags interop -parallel 8 ./test/destinations ./upstream/postgres -skip '^TestKafka$$' $(TESTFLAGS)

destinations-kafka:
	test/interop/java/run build
	BRIEF=1 $(SUITE) -tags interop -v ./test/destinations -run '^TestKafka$$' $(TESTFLAGS)

conformance:
	$(SUITE) -tags conformance -parallel 4 -v ./test/conformance $(TESTFLAGS)

faults:
	$(SUITE) -tags faults -parallel 6 -v ./test/faults $(TESTFLAGS)

auto-failover:
	$(SUITE) -tags failover -parallel 6 ./test/failover $(TESTFLAGS)

soak:
	$(SUITE) -tags soak -timeout 0 -v ./test/soak $(TESTFLAGS)

console:
	cd test/console/browser && $(SUITE) . $(TESTFLAGS)

service: bin/nfpm
	$(SUITE) -tags service -v ./test/service $(TESTFLAGS)

container: image
	$(SUITE) -tags container ./test/container $(TESTFLAGS)

scale:
	SCALE_GB=$(or $(SCALE_GB),50) $(SUITE) -tags system,scale -p 1 -run Scale -v ./test/scale ./test/memory $(TESTFLAGS)

bench-%:
	test/bench/measure $* $(TESTFLAGS)

examples: build
	for file in configs/examples/*.yaml; do bin/sluice config check $$file || exit 1; done

# What is shipped: binaries for $(ARCHS), and packages and an image for those that have them.

PACKAGED := $(filter amd64 arm64 arm,$(ARCHS))
PACKAGE_DIR := bin
IMAGE := bin/sluice-image.tar
export IMAGE_ARCHS := $(PACKAGED)
ROOTFS := bin/rootfs
ROOTFS_BINARY := bin/sluice
# The time of the image and its files.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
IMAGE_TOOL = go run -C deploy/image . -epoch $(SOURCE_DATE_EPOCH)

dist: cross packages image

cross:
	for arch in $(ARCHS); do GOOS=linux GOARCH=$$arch GOARM=7 $(BUILD) -o bin/sluice-linux-$$arch ./cmd/sluice || exit 1; done
	@wc -c $(ARCHS:%=bin/sluice-linux-%)
	@test $$(wc -c < bin/sluice-linux-amd64) -le $(LIMIT) || { echo "the amd64 binary is larger than $(LIMIT) bytes"; exit 1; }

# The SDK for Windows and macOS, and the binary for macOS. Vet gets files, because the tests start Linux servers.
cross-client:
	set -e; for target in windows/amd64 darwin/arm64; do \
		export GOOS=$${target%/*} GOARCH=$${target#*/}; \
		go build ./client/...; \
		go list -f '{{range .GoFiles}} {{$$.Dir}}/{{.}}{{end}}' ./client/... ./sockets | xargs -L1 go vet; \
	done
	GOOS=darwin GOARCH=arm64 $(BUILD) -o /dev/null ./cmd/sluice

packages: cross bin/nfpm
	systemd/package/build $(PACKAGE_DIR) $(VERSION) $(PACKAGED)

image: cross
	$(IMAGE_TOOL) -version '$(VERSION)' -revision '$(shell git rev-parse HEAD 2>/dev/null)' \
		$(foreach arch,$(IMAGE_ARCHS),$(arch)=$(CURDIR)/bin/sluice-linux-$(arch)) > $(IMAGE).part
	mv $(IMAGE).part $(IMAGE)

# The image's files, for the Dockerfile. Only root can give them their owners.
rootfs: build
	mkdir -p $(ROOTFS)
	$(IMAGE_TOOL) -rootfs $(abspath $(ROOTFS_BINARY)) | tar -xpf - -C $(ROOTFS)

bin/golangci-lint:
	GOBIN=$(CURDIR)/bin go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0

bin/nfpm:
	GOBIN=$(CURDIR)/bin go install github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
