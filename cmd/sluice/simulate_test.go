package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/simulate"
)

func simulated(t *testing.T, config string, args ...string) result {
	t.Helper()
	file := filepath.Join(t.TempDir(), "sluice.yaml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	r := call(t, nil, append([]string{"simulate", "-c", file}, args...)...)
	r.out = strings.ReplaceAll(r.out, file, "sluice.yaml")
	return r
}

func predictionOf(t *testing.T, r result) (p simulate.Prediction) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.out), &p); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	return p
}

func TestSimulateSaysWhatItsGuideShows(t *testing.T) {
	guide, err := os.ReadFile("../../docs/forward.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(guide), "\n## Simulate an outage\n")
	blocks := strings.Split(section, "```")
	_, args, _ := strings.Cut(blocks[3], "sluice.yaml")
	r := simulated(t, strings.TrimPrefix(blocks[1], "yaml"), strings.Fields(args)...)
	if r.code != 0 || "text\n"+r.out != blocks[5] {
		t.Errorf("exit code %d, %s\n%s", r.code, r.err, r.out)
	}
}

func TestSimulateExitCodes(t *testing.T) {
	for args, want := range map[string]int{
		"--rate default=1/s:1KiB --check":               0,
		"--rate default=100/s:1KiB":                     0,
		"--rate default=100/s:1KiB --check":             1,
		"--rate default=100":                            2,
		"--rate default=NaN/s:1B":                       2,
		"--rate default=1/s:1B:fax":                     2,
		"--rate other=1/s:1B":                           2,
		"--rate default=1/s:1B --rate default=1/s:1KiB": 2,
		"--rate default=1/s:1B --offline 0":             2,
		"--rate default=1/s:1B --link 0":                2,
	} {
		if r := simulated(t, "roles: [sidecar]", strings.Fields(args)...); r.code != want {
			t.Errorf("%s: exit code %d, want %d: %s", args, r.code, want, r.err)
		}
	}
}

func TestSimulateFindsTheUpstreamsOfStreams(t *testing.T) {
	p := predictionOf(t, simulated(t, `
sidecar:
  streams: [{name: plant, topics: ["plant-*"]}, {name: local, topics: [cache]}]
  upstreams: {a: {kind: rocketmq, namesrv: ["a:1"]}, b: {kind: rocketmq, namesrv: ["b:1"]}}
  routes: [{topics: ["*-alarms"], upstream: a}, {topics: [plant-7], upstream: b}]
`, "--json", "--rate=plant=1/s:1B", "--rate=local=1/s:1B", "--rate=default=1/s:1B"))
	if got := fmt.Sprint(p.Streams[0].Upstreams, p.Streams[1].Upstreams, p.Streams[2].Upstreams); got != "[a b] [] [a]" {
		t.Error(got)
	}
}

func TestSimulateKnowsWhatAReadingOfEachInputTakes(t *testing.T) {
	const config = "sidecar: {store: {max_bytes: 12MiB, segment: 1MiB}, max_message: 64KiB, inputs: {syslog: {udp: '127.0.0.1:5514'}}}"
	for input, measured := range map[string]float64{"": 43, ":http": 36, ":http-key": 73, ":sdk": 56, ":mqtt": 37, ":tail": 52} {
		p := predictionOf(t, simulated(t, config, "--json", "--compression=6", "--rate=default=10/s:102B"+input))
		if each := 12 << 20 / float64(p.Streams[0].Held); each < 0.9*measured || each > 1.1*measured {
			t.Errorf("input %q: %.0f bytes each, but %.0f were measured", input, each, measured)
		}
	}
}

func TestSimulateMeasuresARunningSidecar(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	r := startAll(t, dir)
	args := []string{"simulate", "--json", "--offline", "1s", "-c", r.file, "--data", filepath.Join(dir, "data")}
	if got := call(t, nil, args...); got.code != 1 || !strings.Contains(got.err, "no traffic") {
		t.Errorf("before any message: %+v", got)
	}
	post(t, "http://"+r.http_+"/v1/topics/temperature/messages", strings.Repeat("x", 1000))
	o := predictionOf(t, call(t, nil, args...)).Streams[0]
	if off := o.RecordBytes - 1000 - simulate.RecordOverhead; o.Rate <= 0 || max(off, -off) > 50 {
		t.Errorf("%+v", o)
	}
}
