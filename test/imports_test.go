// Package test holds what spans packages.
package test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/sluicemq/sluice"

// rows are the layers from top to bottom. A package may import any row below its own; of its
// own row only what neighbours names. A pattern ending in /... stands for the directory and
// all below it; the longest pattern that fits a package decides.
var rows = []struct {
	name     string
	packages []string
}{
	{"wiring", []string{"examples/...", "sluicetest", "cmd/embedded", "cmd/sluice", "cmd/internal/demo", "cmd/internal/logwriter", "cmd/internal/node", "reload", "configs"}},
	{"console", []string{"cmd/internal/console", "cmd/internal/rescue"}},
	{"roles", []string{"sidecar/...", "namesrv/...", "internal/console/source", "cmd/internal/monitor", "cmd/internal/serving"}},
	{"roles", []string{"broker"}},
	{"parts", []string{"broker/...", "internal/missed", "internal/fleet", "internal/lanerule", "internal/forward", "upstream/...", "client/admin", "cmd/internal/clusteradmin", "internal/bench", "settings", "internal/replica/...", "internal/election", "internal/controller/...", "internal/mqttstate", "internal/query", "internal/httpguard", "internal/gateway", "internal/grpcapi/...", "internal/brokerstats", "internal/storestatus"}},
	{"commit point", []string{"internal/commit"}},
	{"engines", []string{"internal/link", "internal/listen", "internal/httpforward", "spool/...", "client", "client/...", "remoting/...", "control", "internal/handler", "internal/identity", "internal/enroll", "internal/state"}},
	{"words", []string{"internal/version", "internal/apachestore", "protocol/...", "sockets/...", "internal/template", "internal/origin", "internal/mqttprops", "internal/httpprops", "internal/wsstream", "internal/textfile", "internal/javahash", "internal/javaprops", "internal/deletion", "internal/errcode", "internal/popext", "internal/lookup", "internal/dispatch", "internal/duetime", "internal/queueepoch", "internal/timespan", "internal/longlock", "internal/wake", "internal/membudget", "internal/fdlimit", "internal/prelogin", "internal/rawsocket", "internal/metrics/...", "internal/health", "internal/undelivered", "internal/units"}},
}

var spoolBase = []string{"spool/internal/checkpoint", "spool/internal/storedir", "spool/segment"}

// neighbours are the arrows inside a row.
var neighbours = map[string][]string{
	"cmd/sluice":                  {"configs", "cmd/internal/demo", "cmd/internal/logwriter", "cmd/internal/node", "reload"},
	"cmd/embedded":                {"configs", "cmd/internal/node"},
	"sluicetest":                  {"cmd/embedded"},
	"cmd/internal/demo":           {"cmd/internal/node"},
	"cmd/internal/clusteradmin":   {"broker/retry", "client/admin", "internal/query"},
	"cmd/internal/node":           {"configs", "reload"},
	"internal/gateway":            {"broker/access", "internal/fleet", "internal/httpguard"},
	"internal/grpcapi":            {"broker/access", "broker/landing", "broker/pop", "broker/retry", "internal/grpcapi/rmqv2"},
	"internal/httpguard":          {"broker/access"},
	"internal/queueepoch":         {"protocol/..."},
	"internal/metrics/exposition": {"internal/metrics", "internal/version"},
	"internal/health":             {"internal/longlock", "internal/metrics"},
	"internal/undelivered":        {"internal/health"},
	"internal/storestatus":        {"internal/replica"},
	"cmd/internal/monitor":        {"cmd/internal/serving", "sidecar/status"},
	"cmd/internal/serving":        {"sidecar", "sidecar/ingest", "sidecar/status"},
	"reload":                      {"configs"},
	"internal/replica":            {"internal/replica/...", "internal/election"},
	"internal/controller":         {"internal/controller/...", "internal/election", "internal/replica/wire"},
	"internal/controller/admin":   {"broker/access", "internal/controller", "internal/election"},
	"spool":                       {"spool/held", "spool/index", "spool/internal/...", "spool/segment", "spool/tombstones"},
	"internal/state":              {"spool/segment"},
	"internal/enroll":             {"internal/state", "spool/segment"},
	"spool/held":                  {"spool/segment"},
	"spool/pack":                  {"spool/segment"},
	"spool/positions":             {"spool/segment"},
	"spool/tombstones":            {"spool/segment"},
	"spool/index":                 {"spool/segment"},
	"spool/record":                {"spool/segment"},
	"spool/offline":               {"spool/held", "spool/internal/checkpoint", "spool/internal/commitlog", "spool/internal/consumequeue", "spool/internal/storedir", "spool/pack", "spool/positions", "spool/record", "spool/segment", "spool/tombstones"},
	"spool/archive":               {"spool", "spool/offline", "spool/segment"},
	"client":                      {"remoting", "internal/handler", "client/rebalance", "client/internal/offsetfile"},
	"protocol":                    {"internal/javaprops", "protocol/message"},
	"upstream":                    {"internal/fleet", "internal/forward", "upstream/internal/..."},
	"upstream/internal/rocketmq":  {"internal/fleet", "internal/forward"},
	"upstream/internal/jetstream": {"internal/forward"},
	"upstream/internal/kafka":     {"internal/forward"},
	"upstream/internal/mqtt":      {"internal/forward"},
	"upstream/internal/http":      {"internal/forward"},
	"internal/lanerule":           {"broker/filter"},
	"internal/handler":            {"remoting"},
	"internal/httpforward":        {"internal/link"},
	"internal/mqttprops":          {"internal/httpprops"},
	"internal/template":           {"internal/origin", "protocol/cargo", "protocol/message"},
	"internal/origin":             {"protocol/cargo", "protocol/message"},
	"internal/forward":            {"internal/fleet"},
	"internal/apachestore":        {"protocol"},
	"internal/lookup":             {"protocol/..."},
	"internal/errcode":            {"protocol"},
	"internal/duetime":            {"protocol/message"},
	"protocol/message":            {"internal/javahash"},
	"protocol/cargo":              {"protocol/message"},
	"internal/prelogin":           {"internal/fdlimit", "sockets"},
	"internal/membudget":          {"internal/prelogin"},
	"sockets":                     {"internal/fdlimit"},
	"protocol/rights":             {"protocol"},
	"protocol/signature":          {"protocol"},
	// Each part of the spool knows only earlier ones, and none knows the facade.
	"spool/internal/storedir":     {"spool/held", "spool/segment"},
	"spool/internal/checkpoint":   {"spool/segment"},
	"spool/internal/commitlog":    slices.Concat(spoolBase, []string{"spool/held", "spool/index", "spool/record"}),
	"spool/internal/seed":         {"spool/held", "spool/internal/checkpoint", "spool/internal/commitlog"},
	"spool/internal/consumequeue": slices.Concat(spoolBase, []string{"spool/internal/commitlog", "spool/internal/seed", "spool/pack", "spool/positions", "spool/record", "spool/tombstones"}),
	"spool/internal/keyindex":     slices.Concat(spoolBase, []string{"spool/internal/commitlog", "spool/internal/consumequeue", "spool/held", "spool/index"}),
	"spool/internal/retention":    slices.Concat(spoolBase, []string{"spool/internal/commitlog", "spool/internal/consumequeue", "spool/internal/seed", "spool/held"}),
	"spool/internal/logtest":      slices.Concat(spoolBase, []string{"spool/internal/commitlog"}),
	// The sidecar composes its parts; all doors lead to ingest.
	"sidecar":                   {"sidecar/...", "internal/console/source"},
	"internal/console/source":   {"sidecar/deadletters", "sidecar/status", "sidecar/streams"},
	"sidecar/ingest":            {"sidecar/streams"},
	"sidecar/lanes":             {"sidecar/deadletters", "sidecar/streams"},
	"sidecar/simulate":          {"sidecar/lanes", "sidecar/status", "sidecar/streams"},
	"sidecar/status":            {"sidecar/deadletters", "sidecar/downlink", "sidecar/ingest", "sidecar/lanes", "sidecar/streams"},
	"sidecar/web":               {"sidecar/ingest"},
	"sidecar/mqtt":              {"sidecar/ingest"},
	"sidecar/syslog":            {"sidecar/ingest"},
	"sidecar/internal/keyorder": {"sidecar/streams"},
	"sidecar/tail":              {"sidecar/ingest"},
	"sidecar/downlink":          {"sidecar/ingest", "sidecar/internal/checkpoints", "sidecar/streams"},

	"sidecar/internal/checkpoints": {"sidecar/ingest"},

	// Support for tests of the engines, used by no product code.
	"client/clienttest":         {"client", "remoting"},
	"sidecar/ingest/ingesttest": {"sidecar/ingest"},
	"spool/internal/testfs":     {"spool/segment"},
	"spool/segment/faultfs":     {"spool/segment", "spool/segment/powercut"},
	// Only the tool that says what recovery would do needs it.
	"spool/segment/overlay": {"spool/segment"},
	// The tables of a broker share one way of replacing a file.
	"broker/topics":     {"broker/statefile"},
	"broker/groups":     {"broker/statefile"},
	"broker/offsets":    {"broker/statefile"},
	"broker/delay":      {"broker/delay/timerlog", "broker/landing", "broker/statefile"},
	"broker/assignment": {"broker/groups", "broker/statefile", "broker/topics"},
	"broker/pop":        {"broker/access", "broker/groups", "broker/offsets", "broker/retry", "broker/statefile", "broker/topics", "internal/missed"},
	"internal/missed":   {"broker/groups", "broker/offsets", "broker/statefile", "broker/topics"},
	"broker/filter":     {"broker/statefile"},
	"broker/access":     {"internal/fleet", "broker/statefile"},
	"internal/query":    {"broker/clients", "broker/groups", "broker/offsets", "broker/pop", "broker/stats", "broker/topics"},
	"broker/locks":      {"broker/statefile"},
}

// keep and talk are the engines that know nothing of each other.
var keep, talk = []string{"spool/..."}, []string{"client", "client/...", "remoting/..."}

// outside are packages that the layers do not bind: tests that span them.
var outside = []string{"test/...", "internal/memnet", "internal/memfs", "cmd/nodetest", "internal/natstest", "internal/kafkatest", "internal/mqtttest", "internal/grpcapi/grpctest", "internal/forward/forwardtest", "internal/fixture", "internal/testbin"}

func TestImportsPointDown(t *testing.T) {
	for _, e := range imports(t) {
		from, to := row(e.from), row(e.to)
		switch {
		case matchAny(outside, e.from):
		case matchAny(outside, e.to):
			t.Errorf("%s imports %s: the product must not need its tests", e.file, e.to)
		case from < 0:
			t.Errorf("%s: package %s has no place in the layers", e.file, e.from)
		case to < 0:
			t.Errorf("%s imports %s, which has no place in the layers", e.file, e.to)
		case matchAny(keep, e.from) && matchAny(talk, e.to), matchAny(talk, e.from) && matchAny(keep, e.to):
			t.Errorf("%s imports %s: keep and talk know nothing of each other", e.file, e.to)
		case to < from:
			t.Errorf("%s imports %s: %s must not call up to %s", e.file, e.to, rows[from].name, rows[to].name)
		case to == from && !neighbour(e.from, e.to):
			t.Errorf("%s imports %s: no arrow leads there inside %s", e.file, e.to, rows[from].name)
		}
	}
}

// TestOnlyTheWiringKnowsConfigs keeps the roles usable without a configuration file.
func TestOnlyTheWiringKnowsConfigs(t *testing.T) {
	for _, e := range imports(t) {
		if e.to == "configs" && e.from != "cmd/sluice" && e.from != "cmd/embedded" && e.from != "cmd/internal/node" && e.from != "reload" && !matchAny(outside, e.from) {
			t.Errorf("%s imports configs", e.file)
		}
	}
}

// TestLayersCatchViolations checks the checker.
func TestLayersCatchViolations(t *testing.T) {
	for _, tt := range []struct{ from, to string }{
		{"spool", "broker"}, {"protocol/message", "protocol"}, {"configs", "cmd/sluice"}, {"namesrv", "sidecar"},
		{"broker/topics", "broker/groups"}, {"upstream", "broker/topics"}, {"client/rebalance", "client"},
	} {
		from, to := row(tt.from), row(tt.to)
		if from < 0 || to < 0 || to > from || (to == from && neighbour(tt.from, tt.to)) {
			t.Errorf("%s may import %s", tt.from, tt.to)
		}
	}
}

// edge is one import of one file.
type edge struct{ file, from, to string }

// imports reads every Go file of the module, except tests: a test may look at its neighbours.
func imports(t *testing.T) []edge {
	t.Helper()
	var edges []edge
	root := ".."
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() && file != root && (strings.HasPrefix(name, ".") || name == "testdata" || name == "target" || nested(file)) {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(root, file)
		if err != nil {
			return err
		}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			if to, ok := strings.CutPrefix(imported, module+"/"); ok {
				edges = append(edges, edge{relative, path.Dir(filepath.ToSlash(relative)), to})
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(edges) == 0 {
		t.Fatal("no imports found: the test looks in the wrong place")
	}
	return edges
}

// nested tells whether a directory is a module of its own.
func nested(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

func row(pkg string) int {
	best, length := -1, -1
	for i, r := range rows {
		for _, pattern := range r.packages {
			if fits(pattern, pkg) && len(pattern) > length {
				best, length = i, len(pattern)
			}
			if pattern == pkg {
				return i
			}
		}
	}
	return best
}

func neighbour(from, to string) bool {
	if to == "internal/state" && matchAny(keep, from) { // each part of the spool may have state files
		return from != "spool/segment"
	}
	return matchAny(neighbours[from], to)
}

func matchAny(patterns []string, pkg string) bool {
	for _, p := range patterns {
		if fits(p, pkg) {
			return true
		}
	}
	return false
}

func fits(pattern, pkg string) bool {
	dir, all := strings.CutSuffix(pattern, "/...")
	return pkg == dir || (all && strings.HasPrefix(pkg, dir+"/"))
}
