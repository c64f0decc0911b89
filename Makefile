# One short target for each kind of proof. `make test` needs nothing but Go.

GO      ?= go
GOLANGCI ?= $(CURDIR)/bin/golangci-lint
# The architectures of cross, packages and image.
ARCHS   ?= amd64 arm64 arm riscv64
# Those among them whose binaries only have to build. They are not optimized, so do not ship them.
UNOPTIMIZED_ARCHS ?=
CLIENT_TARGETS := windows/amd64 darwin/arm64
# Largest amd64 binary, in bytes. The limit catches accidents; it is no reason to do without a library.
LIMIT   := 40000000
OUTAGE  ?= 8s
FUZZ    ?= 20s
ROUNDS  ?= 5
# Kills of each loop of crash tests, and cuts of each disk.
KILLS   ?= 1000
# Rounds of the long fail-over tests.
FAILOVERS ?= 200
# Seeds of the long simulation.
SEEDS   ?= 10000
# How long the soak begins new faults; its seed, of which 0 is a fresh one; a pattern that selects faults; a binary to run instead of this tree's.
SOAK_TIME ?= 2m
SOAK_SEED ?= 0
SOAK_FAULTS ?=
SOAK_BINARY ?=
# How long bench-elections saturates the machine.
SATURATION ?= 10m
# Messages in the store of the tests of scale.
SCALE_GB ?= 50
# Of binaries and packages: the tag of this commit, or else one that rises with every commit.
VERSION ?= $(shell git describe --tags --exact-match 2>/dev/null || echo 0.0.$$(git rev-list --count HEAD 2>/dev/null || echo 0))
MODULE  := github.com/sluicemq/sluice
LDFLAGS  = -s -w -X $(MODULE)/internal/observe/version.stamp=$(VERSION)
# Leaves out the gRPC library's tracing pages, which cost 5 MB.
BUILD_TAGS := grpcnotrace
PACKAGED := $(filter amd64 arm64 arm,$(ARCHS))
PACKAGE_DIR := bin
NFPM    := bin/nfpm
IMAGE   := bin/sluice-image.tar
export IMAGE_ARCHS := $(PACKAGED)
ROOTFS  := bin/rootfs
ROOTFS_BINARY := bin/sluice
# The time of the image and its files.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
IMAGE_TOOL = $(GO) run -C deploy/image . -epoch $(SOURCE_DATE_EPOCH)

# Every target compiles with the product's flags, so all of them share Go's build cache, in whichever directory the clone is.
# No binary keeps debug information, and packages compile side by side, so the compiler needs no threads of its own.
# The compiler, the linker and vet live for seconds, so they collect garbage only when they grow large.
GCFLAGS := -dwarf=false -c=1
# The race detector leaves out the libraries that only compute with text or keys, and checks unsafe pointers only in this module.
# That saves time. Without -race these flags change no code; all targets have them for the sake of the cache.
UNWATCHED := regexp/... unicode/... go/... go.yaml.in/... internal/filepathlite internal/strconv \
	$(addprefix crypto/internal/fips140/,edwards25519/... nistec/... bigmod mlkem sha3)
PACKAGE_FLAGS := '-gcflags=all=$(GCFLAGS) -d=checkptr=0' '-gcflags=$(MODULE)/...=$(GCFLAGS)' \
	$(foreach packages,$(UNWATCHED),'-gcflags=$(packages)=$(GCFLAGS) -race=false')
export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath -tags=$(BUILD_TAGS) $(PACKAGE_FLAGS) -ldflags=-w \
	'-toolexec=env GOGC=off GOMEMLIMIT=3GiB'
export CGO_ENABLED := 0
# $(call unoptimized,PATTERN): the flag for packages that hardly run. They compile in about half the time.
unoptimized = '-gcflags=$(1)=$(GCFLAGS) -N -l'

# No result comes from a cache. `make vet` runs all of vet's checks. Tests often wait, so more packages run than there are cores.
JOBS ?= $(shell echo $$((2 * $$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN))))
TESTFLAGS ?=
TEST = $(GO) test -count=1 -vet=off -p $(JOBS) $(TESTFLAGS)
# Tests in one process simulate their power cuts, so they can keep their files in memory, if /dev/shm is large enough and
# TMPDIR does not say otherwise.
SHM = $(shell findmnt -bnro AVAIL,OPTIONS /dev/shm 2>/dev/null | awk '{ ok = $$1 > 4e9 && $$2 !~ /noexec|^ro/ } END { if (ok) print "/dev/shm" }')
IN_MEMORY = TMPDIR=$(or $(TMPDIR),$(SHM))
# Most test processes have a small heap, which Go's default would collect many times a second.
FEW_COLLECTIONS := GOGC=400
# What test, models, race, stress, vet and lint look at.
PACKAGES ?= ./...
TAGS := $(BUILD_TAGS),system,release,interop,conformance,service,faults,failover,mutation,crash,scale,container,soak
# Modules of their own that vet and lint check too.
MODULES ?= deploy/image test/console/browser test/release/apidiff

# $(call tagged,PATTERN,DIRS): the test files whose build constraint matches.
tagged = $(shell grep -rlE --include='*_test.go' '^//go:build $(1)$$' $(2))
# $(call declared,FILES): the argument of -run for the tests that the files declare.
declared = '^($(shell sed -nE 's/^func ((Test|Fuzz)[A-Za-z0-9_]*).*/\1/p' $(1) | paste -sd'|' -))$$'
# $(call directories,PACKAGES): the directories of those that have tests, as ./spool.
directories = $(patsubst $(MODULE)/%,./%,$(shell $(GO) list -find -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(1)))
# $(call declaring,PATTERN,PACKAGES): the directories of those that have a test whose name matches.
declaring = $(sort $(dir $(shell grep -slE '^func $(1)\(.*\)' $(addsuffix /*_test.go,$(call directories,$(2))) /dev/null)))
SYSTEM_RACE  = $(call tagged,system,.)
# test/crash and test/scale run in both modes, because they check less under the race detector.
SYSTEM_PLAIN = $(call tagged,system && !race,./test) $(call tagged,system,./test/crash ./test/scale)
SWEEPS       = $(call tagged,system && !race,./spool)

# The tests of `make models`, which `make test` leaves out: those that go through many seeds, many power cuts or a day of virtual time.
MODELS := Test(Simulation|Model|ModelOfTwoClones|ReplicationModel|PromotedFollowerEqualsLeader|[A-Za-z]*RandomFaults[A-Za-z]*
MODELS := $(MODELS)|PowerCutWhile[A-Za-z]*|ADayOfTrafficLeavesNothingBehind|AnIdleDayCostsLittle|IdleJetStreamUpstreamIsQuietForADay)

# To be quick on a fresh machine, `make test` without PACKAGES also leaves the tests of `make long` out. These are of two kinds.
# The packages whose tests run whole nodes or a NATS server, which take long to compile and to link:
LONG_PACKAGES := ./cmd/sluice ./cmd/embedded ./cmd/internal/node ./cmd/internal/console ./cmd/internal/corehttp ./cmd/internal/demo ./sluicetest \
	./sidecar ./sidecar/edge ./sidecar/downlink ./upstream/internal/jetstream ./internal/bench ./internal/rocketmq/grpcapi \
	./test/bench ./test/damage ./test/edgerole ./test/forwarding ./test/relay ./test/reroute ./test/scale ./test/sdk
QUICK_PACKAGES = $(filter-out $(LONG_PACKAGES),$(call directories,./...))
# And in the other packages, the tests that have the line //test:long above their declaration, with all of the same name:
LONG_TESTS = ($(shell grep -rhA1 --include='*_test.go' '^//test:long$$' . | sed -nE 's/^func (Test[A-Za-z0-9_]*).*/\1/p' | sort -u | paste -sd'|' -))

# Go commands that run at the same time compile the same packages twice, and some tests run one to build the binary.
# So a run of all packages compiles the binary's packages first.
PRECOMPILE = $(if $(filter ./...,$(PACKAGES)),$(GO) list -export -f '{{""}}' $(1) ./cmd/sluice,true)

# Runs a test in a network namespace that has only loopback.
ON_LOOPBACK = -exec "unshare --net --map-root-user sh -c 'ip link set lo up && exec \"\$$@\"' sh"

PLAIN = $(IN_MEMORY) $(FEW_COLLECTIONS) $(TEST) -timeout 20m
RACE = CGO_ENABLED=1 $(TEST) -race -timeout 48m -exec $(CURDIR)/test/race-exec

.PHONY: build dist test long models race-build check stress examples race system system-plain system-race sweeps sweeps-full console release-check vet lint protobuf vectors interop destinations destinations-kafka conformance faults auto-failover soak cross cross-client bench bench-speed bench-replication bench-grpc bench-failover bench-elections bench-wan bench-edge bench-kafka bench-postgres bench-sdk bench-fleet fuzz crash failover auto-failover-long simulate mutations scale packages service image rootfs container

build:
	$(GO) build -ldflags "$(LDFLAGS)" -o bin/sluice ./cmd/sluice

# The binaries, the packages and the image, for all architectures.
dist: cross packages image

test:
	@$(call PRECOMPILE)
ifeq ($(origin PACKAGES),file)
	@$(PLAIN) -skip '^($(MODELS)|$(LONG_TESTS))$$' $(QUICK_PACKAGES)
	@echo 'The quick tests have passed. CONTRIBUTING.md describes `make long` and the other stages.'
else
	$(PLAIN) -skip '^$(MODELS)$$' $(PACKAGES)
endif

long:
	@test '$(origin PACKAGES)' = file || { echo 'for the quick and long tests of some packages, run: make test PACKAGES=...'; exit 2; }
	@$(PLAIN) -skip '^$(MODELS)$$' $(LONG_PACKAGES)
	@$(PLAIN) -skip '^$(MODELS)$$' -run '^$(LONG_TESTS)$$' $(call declaring,$(LONG_TESTS),$(QUICK_PACKAGES))

models:
	@echo $(call declaring,$(MODELS),$(PACKAGES)) | $(IN_MEMORY) $(FEW_COLLECTIONS) xargs -r $(TEST) -timeout 20m -run '^$(MODELS)$$'

# The lock makes a second stage wait for the first one's results.
race-build:
	@CGO_ENABLED=1 flock Makefile $(call PRECOMPILE,-race)

# Each of these needs one core for minutes under the race detector. They start first, so that no core is idle at the end.
# The first one shares its core with other packages for most of the stage, which the time limit in RACE allows for.
SLOWEST := ./test/forwarding ./sidecar ./sidecar/lanes ./spool ./cmd/internal/node ./upstream/internal/... ./test/sdk ./test/edgerole

# The tests of test, long and models, under the race detector. Needs a C compiler.
race: race-build
	$(IN_MEMORY) $(FEW_COLLECTIONS) $(RACE) $(if $(filter ./...,$(PACKAGES)),$(SLOWEST)) $(PACKAGES)

# lint, test, models and race for the packages that differ from the commit $(BASE), by default those with uncommitted changes.
BASE ?= HEAD
check:
	@.ci/check '$(BASE)' $(MODULES)

# Repeats the tests of $(PACKAGES) that match $(RUN), $(COUNT) times, with a random pause before one in $(ODDS) locks.
RUN   ?= .
COUNT ?= 10
ODDS  ?= 50
STRESS_TIME ?= 1h
stress:
	@test '$(origin PACKAGES)' != file || { echo 'choose the packages, as in: make stress PACKAGES=./sidecar/lanes'; exit 2; }
	overlay=$$($(GO) run ./test/stress -odds $(ODDS) bin/stress) && \
		$(IN_MEMORY) $(TEST) -overlay "$$overlay" -count $(COUNT) -timeout $(STRESS_TIME) -run '$(value RUN)' $(PACKAGES)

# Tests that start processes or mount file systems, and fault sweeps. Mounts need root and /dev/fuse.
system: system-plain system-race sweeps

# These load the machine and depend on real time, so only two packages run at once.
system-plain:
	@$(TEST) -p 2 -tags $(BUILD_TAGS),system -timeout 15m -run $(call declared,$(SYSTEM_PLAIN)) $(sort $(dir $(SYSTEM_PLAIN)))

system-race: race-build
	@$(RACE) -p 2 -tags $(BUILD_TAGS),system -run $(call declared,$(SYSTEM_RACE)) $(sort $(dir $(SYSTEM_RACE)))

# The spool's fault sweeps. The longest take a fixed sample of the calls, bits and seeds; sweeps-full takes all.
sweeps:
	@$(IN_MEMORY) $(FEW_COLLECTIONS) $(TEST) -tags $(BUILD_TAGS),system -timeout $(SWEEP_TIME) -run $(call declared,$(SWEEPS)) $(sort $(dir $(SWEEPS)))

SWEEP_TIME = 30m
sweeps-full:
	SPOOL_SWEEP=1 SPOOL_TEST_FULL=1 $(MAKE) sweeps SWEEP_TIME=3h
	SPOOL_SWEEP=1 $(MAKE) test PACKAGES=./test/damage

# The web console in a browser. Needs Chromium. SCREENSHOTS=/some/directory saves each page at desktop and phone width.
console:
	cd test/console/browser && $(TEST) -timeout 10m . -screenshots '$(SCREENSHOTS)'

# The API, the interfaces and the stored data of each release against this tree. Needs the git history.
# The time limit includes building every release.
release-check:
	$(TEST) -tags $(BUILD_TAGS),release -timeout 25m ./test/release

# Checks formatting, and type-checks and vets the source with and without build tags. Needs nothing but Go.
vet:
	@unformatted=$$(gofmt -l .); test -z "$$unformatted" || { echo "not formatted by gofmt: $$unformatted"; exit 1; }
	$(GO) vet $(PACKAGES)
	$(GO) vet -tags $(TAGS) $(PACKAGES)
	@for module in $(MODULES); do $(GO) vet -C $$module ./... || exit 1; done

# golangci-lint on the files added since the first release. Needs the git history.
lint: vet $(filter $(CURDIR)/%,$(GOLANGCI))
	$(FEW_COLLECTIONS) GOMEMLIMIT=6GiB .ci/lint $(GOLANGCI) --build-tags $(TAGS) $(PACKAGES)
	@for module in $(MODULES); do (cd $$module && $(GOLANGCI) run) || exit 1; done

# Most of its packages on github.com are linters that stay disabled.
$(CURDIR)/bin/golangci-lint:
	GOBIN=$(CURDIR)/bin $(GO) install $(call unoptimized,github.com/...) github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0

# Generates the messages of the gRPC protocol. Needs npm and protoc.
protobuf:
	internal/rocketmq/grpcapi/rmqv2/generate

# Records the golden bytes anew from the real Java client, name server and broker.
vectors:
	test/vectors/run

# Real programs against us and us against real servers. Needs a JDK, Maven and npm. SHORT=-short leaves out
# what mostly tests Apache's servers, and what takes longest.
interop:
	@$(TEST) -tags $(BUILD_TAGS),interop $(SHORT) -parallel 3 -timeout 45m -run $(call declared,$(call tagged,interop,test/interop)) ./test/interop

# The manual's recipes for other systems through an outage. The tests mostly wait, so all run at once.
# Needs Python, Prometheus, InfluxDB, VictoriaMetrics, mosquitto, PostgreSQL and PgBouncer.
destinations:
	test/destinations/python/run install
	$(IN_MEMORY) $(TEST) -tags $(BUILD_TAGS),interop -parallel 8 -timeout 15m -skip '^TestKafka$$' ./test/destinations ./upstream/internal/postgres

# Kafka's recipe, with three brokers, TLS and SCRAM. Needs a JDK and Maven.
destinations-kafka:
	test/interop/java/run build
	BRIEF=1 $(TEST) -tags $(BUILD_TAGS),interop -timeout 30m -v -run '^TestKafka$$' ./test/destinations

# Apache's own integration tests against our servers; APACHE selects classes. Needs a JDK and Maven.
conformance:
	$(TEST) -tags $(BUILD_TAGS),conformance -timeout 40m -parallel 4 -v -run 'TestApache/$(APACHE)' ./test/conformance

# The link between a sidecar and its upstream spoilt in many ways, each for $(OUTAGE). Needs root and iproute2.
faults:
	$(TEST) ./test/faults -tags $(BUILD_TAGS),faults -parallel 6 -timeout 1h -v -outage $(OUTAGE)

# Automatic fail-over of real processes in network namespaces. The tests mostly wait, so several run at once.
# Needs root, iproute2 and /dev/fuse.
auto-failover:
	$(TEST) ./test/failover -tags $(BUILD_TAGS),failover -parallel 6 -timeout 20m

# The recommended layout under traffic and random faults. A failure leaves its logs in bin/soak. Needs what auto-failover needs.
soak:
	$(IN_MEMORY) $(TEST) ./test/soak -tags $(BUILD_TAGS),soak -timeout 0 -v -duration $(SOAK_TIME) -seed $(SOAK_SEED) \
		-faults '$(SOAK_FAULTS)' -binary '$(abspath $(SOAK_BINARY))'

cross:
	@for arch in $(ARCHS); do \
		case ' $(UNOPTIMIZED_ARCHS) ' in *" $$arch "*) set -- $(call unoptimized,all);; *) set --;; esac; \
		GOOS=linux GOARCH=$$arch GOARM=7 $(GO) build "$$@" -ldflags "$(LDFLAGS)" -o bin/sluice-linux-$$arch ./cmd/sluice || exit 1; \
		printf '%-8s %10d bytes\n' $$arch $$(wc -c < bin/sluice-linux-$$arch); \
	done
	@test $$(wc -c < bin/sluice-linux-amd64) -le $(LIMIT) || { echo "the amd64 binary is larger than $(LIMIT) bytes"; exit 1; }

# Builds and vets the SDK for other systems. Files are named one by one to leave out the tests, which start Linux servers.
# Then it builds the binary for macOS, which shares the SDK's compiled packages.
cross-client: GOFLAGS += $(call unoptimized,all)
cross-client:
	@set -e; for target in $(CLIENT_TARGETS); do \
		export GOOS=$${target%/*} GOARCH=$${target#*/}; \
		$(GO) build ./client/...; \
		$(GO) list -f '{{range .GoFiles}} {{$$.Dir}}/{{.}}{{end}}' ./client/... ./sockets | xargs -L1 $(GO) vet; \
		echo "client: $$target"; \
	done
	GOOS=darwin GOARCH=arm64 $(GO) build -o /dev/null ./cmd/sluice

bench:
	$(GO) test -tags $(BUILD_TAGS),system -run '^$$' -bench . -benchmem ./...

# Sends and pulls beside the floor, JetStream and, with a JDK and Maven, Apache's broker; $(ROUNDS) rounds.
# Needs an idle machine and 10 GB in TMPDIR, on a real disk. For a quick look: SPEED='-apache=false -loads 64x1,pull -messages 100000'.
bench-speed:
	$(GO) test -tags $(BUILD_TAGS),interop -run '^$$' -bench Speed -benchtime 1x -timeout 30m ./test/bench -rounds $(ROUNDS) $(SPEED)

# A synchronous pair beside a single broker, replicated JetStream and, with a JDK and Maven, Apache's pair; then the catch-up of a
# slave beside a file copy; $(ROUNDS) rounds. Needs an idle machine. Apache's HA port listens on every interface, so the servers run in a
# network namespace, after the downloads. SPEED='-previous FILE' adds another sluice binary, here and in bench-failover.
bench-replication:
	$(GO) build -o /dev/null github.com/nats-io/nats-server/v2
	$(if $(findstring -apache=false,$(SPEED)),,if command -v mvn >/dev/null; then test/interop/java/run build; fi)
	$(GO) test -tags $(BUILD_TAGS),interop $(ON_LOOPBACK) -run '^$$' -bench Replication -benchtime 1x -timeout 30m ./test/bench -rounds $(ROUNDS) $(SPEED)

# gRPC sends, and receives with acknowledgements, beside Apache's proxy and broker; $(ROUNDS) rounds. Needs what bench-replication
# needs. For a quick look: ROUNDS=1 SPEED='-messages 10000 -apache-warm-up 0s'.
bench-grpc:
	$(if $(findstring -apache=false,$(SPEED)),,if command -v mvn >/dev/null; then test/interop/java/run build; fi)
	$(GO) test -tags $(BUILD_TAGS),interop $(ON_LOOPBACK) -run '^$$' -bench GRPC -benchtime 1x -timeout 30m ./test/bench -rounds $(ROUNDS) $(SPEED)

# The time until a group is writable after its master has failed, beside a JetStream stream; $(ROUNDS) rounds.
# Needs root, iproute2 and an idle machine.
bench-failover:
	$(GO) test -tags $(BUILD_TAGS),failover -run '^$$' -bench Failover -benchtime $(ROUNDS)x -timeout 2h ./test/bench $(SPEED)

# Fails if a healthy group has an election while all cores are saturated for $(SATURATION). Needs root and iproute2.
bench-elections:
	$(GO) test -tags $(BUILD_TAGS),failover -run '^$$' -bench FalseElections -benchtime 1x -timeout 0 ./test/bench -saturation $(SATURATION)

# A backlog over a link with a 200 ms round trip, beside a NATS leaf node; $(ROUNDS) rounds. Needs an idle machine.
bench-wan:
	$(GO) test -run '^$$' -bench WAN -benchtime 1x -count $(ROUNDS) -timeout 30m ./test/bench

# The same link to Kafka, beside Kafka's Java producer; $(ROUNDS) rounds. Needs a JDK, Maven and an idle machine.
bench-kafka:
	$(GO) test -tags $(BUILD_TAGS),interop -run '^$$' -bench Kafka -benchtime 1x -timeout 1h ./test/bench -rounds $(ROUNDS)

# A backlog into PostgreSQL, beside COPY into the same table. Needs PostgreSQL and an idle machine.
bench-postgres:
	$(GO) test -tags $(BUILD_TAGS),interop -run '^$$' -bench PostgresBacklog -benchtime 3x -timeout 1h ./test/destinations

# What a reading costs a gateway in link bytes, CPU time, flash and disk space, beside a NATS leaf node and a mosquitto bridge. Needs root,
# iproute2, loop devices, mkfs.ext4, mosquitto and an idle machine. In a mount namespace of its own, even an interrupted run leaves no mount.
# For a quick look: SPEED='-rates 10 -trickle 10s -offline=false'.
bench-edge:
	$(GO) test -tags $(BUILD_TAGS),interop -exec 'unshare --mount' -run '^$$' -bench Edge -benchtime 1x -timeout 1h ./test/bench $(SPEED)

# The SDK beside Apache's Go and Java clients; $(ROUNDS) rounds. Needs a JDK, Maven and an idle machine.
bench-sdk:
	$(GO) test -tags $(BUILD_TAGS),interop -run '^$$' -bench SDK -benchtime 1x -timeout 30m ./test/bench -rounds $(ROUNDS)

# Every fuzz target for $(FUZZ).
fuzz:
	@for dir in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		for target in $$(grep -h -o '^func Fuzz[A-Za-z0-9_]*' $$dir/*_test.go | cut -c6-); do \
			echo "$$dir $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZ) $$dir || exit 1; \
		done; \
	done

# The binary killed, and the power of its disk cut, $(KILLS) times in each role and flush mode. The cuts need /dev/fuse.
crash:
	$(GO) test ./test/crash -tags $(BUILD_TAGS),system,crash -count=1 -timeout 3h -v -run 'Loop|Cuts' -kills $(KILLS)

# Master/slave pairs of each role under load: $(FAILOVERS) rounds of kills, power cuts, lost disks and promotions. The cuts need /dev/fuse.
failover:
	$(GO) test ./test/crash -tags $(BUILD_TAGS),system,crash -count=1 -timeout 3h -v -run 'Failovers' -failovers $(FAILOVERS)

# $(FAILOVERS) random automatic fail-overs, half of them of brokers and half of sidecars. Needs what auto-failover needs.
auto-failover-long:
	$(GO) test ./test/failover -tags $(BUILD_TAGS),failover -count=1 -parallel 5 -timeout 3h -v -run RandomFailovers -failovers $(FAILOVERS)

# Elections and replication under virtual time, with $(SEEDS) schedules of faults.
simulate:
	$(GO) test ./internal/cluster/replica/simulation -count=1 -timeout 3h -v -run '^TestSimulation$$' -seeds $(SEEDS)

# Removes one safety mechanism at a time, and demands that the simulation or a named test notices.
mutations:
	$(GO) test ./internal/cluster/replica/simulation -tags $(BUILD_TAGS),mutation -count=1 -timeout 30m -v -run '^TestMutations$$'

# $(FLEET_EDGES) edges join a core, drain at once, get a roll-out and return after its restart, as a table.
# The hard limit on open files must be at least three for each edge plus 2,500.
FLEET_EDGES ?= 4000
FLEET_BACKLOG ?= 100
bench-fleet:
	FLEET_EDGES=$(FLEET_EDGES) FLEET_BACKLOG=$(FLEET_BACKLOG) $(GO) test ./test/scale -tags $(BUILD_TAGS),system -count=1 -timeout 1h -v -run '^TestFleet'

# What a large backlog, many topics, cold readers and flash cost, as a table. $(SCALE_GB) GB go to the directory for temporary files.
scale:
	SCALE_GB=$(SCALE_GB) $(GO) test -p 1 ./test/scale ./test/memory -tags $(BUILD_TAGS),system,scale -count=1 -timeout 1h -v -run Scale

# A deb and an rpm in $(PACKAGE_DIR) for each of $(PACKAGED), from the binaries there.
packages: cross $(NFPM)
	@mkdir -p $(PACKAGE_DIR)/completion && for shell in bash zsh fish; do \
		$(GO) run ./cmd/sluice completion $$shell > $(PACKAGE_DIR)/completion/sluice.$$shell || exit 1; \
	done
	@for arch in $(PACKAGED); do for format in deb rpm; do \
		PACKAGE_ARCH=$$(echo $$arch | sed 's/^arm$$/arm7/') PACKAGE_VERSION=$(VERSION) PACKAGE_BINARY=$(PACKAGE_DIR)/sluice-linux-$$arch \
			PACKAGE_COMPLETION=$(PACKAGE_DIR)/completion \
			$(NFPM) package --config systemd/package/nfpm.yaml --packager $$format --target $(PACKAGE_DIR) || exit 1; \
	done; done

bin/nfpm:
	GOBIN=$(CURDIR)/bin $(GO) install github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0

# Packages installed, upgraded and removed, and the units run by a systemd in namespaces. Needs root, systemd, dpkg and rpm.
service: $(NFPM)
	$(TEST) ./test/service -tags $(BUILD_TAGS),service -timeout 10m -v

# An OCI image for $(IMAGE_ARCHS), as the tar $(IMAGE). Needs nothing but Go.
image: cross
	$(IMAGE_TOOL) -version '$(VERSION)' -revision '$(shell git rev-parse HEAD 2>/dev/null)' \
		$(foreach arch,$(IMAGE_ARCHS),$(arch)=$(CURDIR)/bin/sluice-linux-$(arch)) > $(IMAGE).part
	mv $(IMAGE).part $(IMAGE)

# The image's files in the directory $(ROOTFS), for the Dockerfile. Only root can give them their owners.
rootfs: build
	mkdir -p $(ROOTFS)
	$(IMAGE_TOOL) -rootfs $(abspath $(ROOTFS_BINARY)) | tar -xpf - -C $(ROOTFS)

# The image and the pods of deploy/kubernetes run in chroots and network namespaces. Needs root, skopeo, umoci and iproute2.
container: image
	$(TEST) ./test/container -tags $(BUILD_TAGS),container -timeout 5m

# The example configurations are valid.
examples: build
	@for file in configs/examples/*.yaml; do bin/sluice config check $$file || exit 1; done
