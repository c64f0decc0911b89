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
	{"wiring", []string{"examples/...", "sluicetest", "cmd/embedded", "cmd/sluice", "cmd/internal/demo", "cmd/internal/logwriter", "cmd/internal/node", "cmd/internal/agent", "cmd/internal/certs", "cmd/internal/reload", "configs"}},
	{"console", []string{"cmd/internal/console", "cmd/internal/corehttp", "cmd/internal/rescue"}},
	{"roles", []string{"sidecar/...", "namesrv/...", "cmd/internal/monitor", "cmd/internal/serving", "internal/apps/..."}},
	{"routing", []string{"upstream", "upstream/lanes", "upstream/streams", "upstream/deadletters", "upstream/edge", "upstream/timestamps", "upstream/routestatus", "upstream/internal/backpressure", "internal/observe/console/source"}},
	{"roles", []string{"broker"}},
	{"parts", []string{"broker/...", "broker/missed", "internal/rocketmq/unread", "internal/fleet", "upstream/lanerule", "upstream/fetch", "upstream/forward", "upstream/...", "client/admin", "cmd/internal/clusteradmin", "cmd/internal/resources", "internal/bench", "internal/rocketmq/settings", "internal/cluster/replica/...", "internal/cluster/election", "internal/cluster/controller/...", "internal/storage/mqttstate", "broker/query", "internal/net/httpguard", "internal/fleet/gateway", "internal/fleet/edgecommands", "internal/rocketmq/popclient", "internal/rocketmq/grpcapi/...", "internal/observe/brokerstats", "internal/observe/storestatus"}},
	{"commit point", []string{"internal/storage/commit"}},
	{"engines", []string{"internal/fleet/outcome", "internal/net/link", "internal/net/listen", "upstream/http/httpforward", "spool/...", "client", "client/...", "remoting/...", "internal/control", "internal/rocketmq/handler", "internal/fleet/identity", "internal/fleet/enroll", "internal/storage/state"}},
	{"words", []string{"internal/observe/version", "internal/storage/apachestore", "protocol/...", "sockets/...", "upstream/http/httpapi", "upstream/refusal", "upstream/postgres/pgtarget", "upstream/template", "internal/props/bodyfield", "internal/props/origin", "internal/props/filepiece", "internal/props/mqttprops", "internal/props/httpprops", "internal/net/wsstream", "internal/text/charset", "internal/text/textfile", "internal/text/pemfile", "internal/text/passwd", "internal/text/shell", "internal/text/redact", "internal/text/glob", "internal/text/hint", "internal/text/keynames", "internal/text/javahash", "internal/text/javaprops", "internal/cluster/deletion", "internal/rocketmq/errcode", "internal/rocketmq/popext", "internal/rocketmq/lookup", "internal/rocketmq/duetime", "internal/rocketmq/queueepoch", "internal/rocketmq/timeshift", "internal/text/timespan", "internal/sched/longlock", "internal/sched/wake", "internal/sched/clock", "internal/sched/membudget", "internal/net/fdlimit", "internal/net/prelogin", "internal/net/otherhosts", "internal/net/throttle", "internal/net/rawsocket", "internal/observe/metrics/...", "internal/observe/health", "upstream/undelivered", "internal/text/units"}},
}

var spoolBase = []string{"spool/internal/checkpoint", "spool/internal/storedir", "spool/segment"}

// neighbours are the arrows inside a row.
var neighbours = map[string][]string{
	"cmd/sluice":                          {"configs", "cmd/internal/demo", "cmd/internal/logwriter", "cmd/internal/node", "cmd/internal/agent", "cmd/internal/certs", "cmd/internal/reload"},
	"cmd/embedded":                        {"configs", "cmd/internal/node"},
	"sluicetest":                          {"cmd/embedded"},
	"cmd/internal/demo":                   {"cmd/internal/node"},
	"cmd/internal/clusteradmin":           {"broker/retry", "client/admin", "internal/fleet", "broker/query"},
	"cmd/internal/node":                   {"configs", "cmd/internal/agent", "cmd/internal/certs", "cmd/internal/reload"},
	"cmd/internal/agent":                  {"configs", "cmd/internal/reload"},
	"cmd/internal/certs":                  {"configs"},
	"internal/fleet/gateway":              {"broker/access", "internal/fleet", "internal/net/httpguard"},
	"internal/rocketmq/grpcapi":           {"broker/access", "broker/landing", "internal/rocketmq/grpcapi/rmqv2", "internal/rocketmq/popclient"},
	"internal/rocketmq/popclient":         {"broker/pop", "broker/retry"},
	"internal/fleet/edgecommands":         {"internal/fleet"},
	"internal/apps/session":               {"sidecar/ingest"},
	"internal/apps/workqueue":             {"internal/apps/session"},
	"internal/rocketmq/queueepoch":        {"protocol/..."},
	"internal/observe/metrics/exposition": {"internal/observe/metrics", "internal/observe/version"},
	"internal/observe/health":             {"internal/sched/longlock", "internal/observe/metrics", "protocol"},
	"upstream/undelivered":                {"internal/observe/health", "internal/text/units"},
	"internal/observe/storestatus":        {"internal/cluster/replica"},
	"cmd/internal/monitor":                {"cmd/internal/serving", "sidecar/status"},
	"cmd/internal/serving":                {"sidecar", "sidecar/ingest", "sidecar/status"},
	"cmd/internal/reload":                 {"configs"},
	"internal/cluster/replica":            {"internal/cluster/replica/...", "internal/cluster/election"},
	"internal/cluster/controller":         {"internal/cluster/controller/...", "internal/cluster/election", "internal/cluster/replica/wire"},
	"internal/cluster/controller/admin":   {"broker/access", "internal/cluster/controller", "internal/cluster/election"},
	"spool":                               {"spool/held", "spool/index", "spool/internal/...", "spool/segment", "spool/tombstones"},
	"internal/storage/state":              {"spool/segment"},
	"internal/fleet/enroll":               {"internal/storage/state", "spool/segment"},
	"spool/held":                          {"spool/segment"},
	"spool/pack":                          {"spool/segment"},
	"spool/positions":                     {"spool/segment"},
	"spool/tombstones":                    {"spool/segment"},
	"spool/index":                         {"spool/segment"},
	"spool/record":                        {"spool/segment"},
	"spool/offline":                       {"spool/held", "spool/internal/checkpoint", "spool/internal/commitlog", "spool/internal/consumequeue", "spool/internal/storedir", "spool/pack", "spool/positions", "spool/record", "spool/segment", "spool/tombstones"},
	"spool/archive":                       {"spool", "spool/offline", "spool/segment"},
	"client":                              {"remoting", "internal/rocketmq/handler", "client/rebalance", "client/internal/offsetfile"},
	"protocol":                            {"internal/text/javaprops", "protocol/message"},
	"upstream/rocketmq":                   {"internal/fleet", "upstream/fetch", "upstream/forward"},
	"upstream/jetstream":                  {"upstream/fetch", "upstream/forward"},
	"upstream/kafka":                      {"upstream/forward"},
	"upstream/file":                       {"upstream/forward"},
	"upstream/postgres":                   {"upstream/forward"},
	"upstream/mqtt":                       {"broker/statefile", "upstream/fetch", "upstream/forward"},
	"upstream/http":                       {"upstream/forward"},
	"upstream/lanerule":                   {"broker/filter"},
	"internal/rocketmq/handler":           {"remoting"},
	"upstream/http/httpforward":           {"internal/net/link"},
	"internal/text/textfile":              {"internal/text/charset"},
	"internal/text/passwd":                {"internal/text/textfile"},
	"internal/props/mqttprops":            {"internal/props/httpprops", "protocol/message"},
	"upstream/http/httpapi":               {"internal/props/httpprops", "internal/props/origin", "protocol/message"},
	"upstream/template":                   {"internal/props/bodyfield", "internal/props/origin", "protocol/cargo", "protocol/message"},
	"internal/props/bodyfield":            {"protocol/message"},
	"internal/props/filepiece":            {"protocol/message"},
	"internal/props/origin":               {"protocol/cargo", "protocol/message"},
	"upstream/forward":                    {"upstream/fetch", "internal/fleet"},
	"internal/storage/apachestore":        {"protocol"},
	"internal/rocketmq/lookup":            {"protocol/..."},
	"internal/rocketmq/errcode":           {"protocol"},
	"internal/rocketmq/duetime":           {"internal/sched/clock", "protocol/message"},
	"protocol/message":                    {"internal/text/javahash"},
	"protocol/cargo":                      {"protocol/message"},
	"internal/net/prelogin":               {"internal/net/fdlimit", "sockets"},
	"internal/net/otherhosts":             {"internal/rocketmq/errcode", "protocol", "sockets"},
	"internal/net/throttle":               {"internal/sched/wake", "protocol"},
	"internal/sched/membudget":            {"internal/net/prelogin"},
	"sockets":                             {"internal/net/fdlimit"},
	"protocol/rights":                     {"protocol"},
	"protocol/signature":                  {"protocol"},
	// Each part of the spool knows only earlier ones, and none knows the facade.
	"spool/internal/storedir":     {"spool/held", "spool/segment"},
	"spool/internal/checkpoint":   {"spool/segment"},
	"spool/internal/progress":     {"spool/segment"},
	"spool/internal/commitlog":    slices.Concat(spoolBase, []string{"spool/held", "spool/index", "spool/record"}),
	"spool/internal/seed":         {"spool/held", "spool/internal/checkpoint", "spool/internal/commitlog"},
	"spool/internal/consumequeue": slices.Concat(spoolBase, []string{"spool/internal/commitlog", "spool/internal/progress", "spool/internal/seed", "spool/pack", "spool/positions", "spool/record", "spool/tombstones"}),
	"spool/internal/keyindex":     slices.Concat(spoolBase, []string{"spool/internal/commitlog", "spool/internal/consumequeue", "spool/held", "spool/index"}),
	"spool/internal/retention":    slices.Concat(spoolBase, []string{"spool/internal/commitlog", "spool/internal/consumequeue", "spool/internal/seed", "spool/held"}),
	"spool/internal/logtest":      slices.Concat(spoolBase, []string{"spool/internal/commitlog"}),
	// The router composes its parts, and none of them knows it.
	"upstream":                        {"upstream/...", "internal/observe/console/source"},
	"upstream/lanes":                  {"upstream/deadletters", "upstream/streams", "upstream/timestamps"},
	"upstream/routestatus":            {"upstream/deadletters", "upstream/lanes", "upstream/streams"},
	"internal/observe/console/source": {"upstream/deadletters", "upstream/routestatus", "upstream/streams"},
	// The sidecar composes its parts; all doors lead to ingest.
	"sidecar":                            {"sidecar/...", "internal/apps/session"},
	"sidecar/ingest":                     {"sidecar/internal/commands/tracking", "sidecar/internal/commands/replyto", "sidecar/internal/commands/expiry"},
	"sidecar/internal/commands/tracking": {"sidecar/internal/commands/expiry"},
	"sidecar/internal/commands/waiting":  {"sidecar/internal/commands/expiry", "sidecar/internal/commands/tracking"},
	"sidecar/simulate":                   {"sidecar/status"},
	"sidecar/status":                     {"sidecar/downlink", "sidecar/ingest"},
	"sidecar/web":                        {"internal/apps/...", "sidecar/internal/commands/replyto", "sidecar/ingest", "sidecar/internal/uploads"},
	"sidecar/internal/uploads":           {"sidecar/ingest"},
	"sidecar/mqtt":                       {"sidecar/internal/commands/tracking", "sidecar/internal/commands/replyto", "sidecar/internal/commands/expiry", "sidecar/ingest"},
	"sidecar/syslog":                     {"sidecar/ingest"},
	"sidecar/tail":                       {"sidecar/ingest"},
	"sidecar/downlink":                   {"sidecar/internal/commands/tracking", "sidecar/internal/commands/replyto", "sidecar/internal/commands/expiry", "sidecar/ingest", "sidecar/internal/checkpoints"},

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
	"broker/pop":        {"broker/access", "broker/groups", "broker/offsets", "broker/retry", "broker/statefile", "broker/topics", "broker/missed"},
	"broker/missed":     {"broker/groups", "broker/offsets", "broker/statefile", "broker/topics"},
	"broker/filter":     {"broker/statefile"},
	"broker/access":     {"internal/fleet", "broker/statefile"},
	"broker/query":      {"broker/clients", "broker/groups", "broker/offsets", "broker/pop", "broker/stats", "broker/topics", "broker/missed"},
	"broker/locks":      {"broker/statefile"},

	"broker/transaction": {"broker/offsets"},

	// The internal packages of a broker use its tables, and none imports the broker.
	"broker/internal/counters": {"internal/observe/brokerstats"},
	"broker/internal/commands": {"broker/access", "broker/internal/routing", "broker/topics", "internal/fleet", "broker/missed", "broker/query"},
	"broker/internal/routing":  {"broker/topics", "internal/fleet"},
	"broker/internal/consume":  {"broker/access", "broker/clients", "broker/filter", "broker/groups", "broker/internal/counters", "broker/internal/live", "broker/internal/routing", "broker/offsets", "broker/retry", "broker/stats", "broker/topics", "broker/missed"},
	"broker/internal/admin":    {"broker/access", "broker/assignment", "broker/clients", "broker/groups", "broker/internal/consume", "broker/internal/live", "broker/internal/routing", "broker/offsets", "broker/pop", "broker/retry", "broker/stats", "broker/topics", "broker/missed", "broker/query"},
}

// keep and talk are the engines that know nothing of each other.
var keep, talk = []string{"spool/..."}, []string{"client", "client/...", "remoting/..."}

// outside are packages that the layers do not bind: tests that span them.
var outside = []string{"test/...", "internal/testing/memnet", "internal/testing/memfs", "internal/testing/hostclock", "cmd/nodetest", "internal/testing/natstest", "internal/testing/kafkatest", "internal/testing/pgtest", "internal/testing/mqtttest", "internal/rocketmq/grpcapi/grpctest", "internal/testing/apitest", "upstream/forward/forwardtest", "internal/testing/fixture", "internal/testing/testbin"}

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
	allowed := []string{"cmd/sluice", "cmd/embedded", "cmd/internal/node", "cmd/internal/agent", "cmd/internal/certs", "cmd/internal/reload"}
	for _, e := range imports(t) {
		if e.to == "configs" && !slices.Contains(allowed, e.from) && !matchAny(outside, e.from) {
			t.Errorf("%s imports configs", e.file)
		}
	}
}

// TestLayersCatchViolations checks the checker.
func TestLayersCatchViolations(t *testing.T) {
	for _, tt := range []struct{ from, to string }{
		{"spool", "broker"}, {"protocol/message", "protocol"}, {"configs", "cmd/sluice"}, {"namesrv", "sidecar"},
		{"broker/topics", "broker/groups"}, {"upstream/forward", "broker/topics"}, {"upstream", "sidecar/ingest"}, {"client/rebalance", "client"},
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
	if to == "internal/storage/state" && matchAny(keep, from) { // each part of the spool may have state files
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
