package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestFailedRequestsAreWordedForPeople(t *testing.T) {
	const call = "GET_ROUTEINFO_BY_TOPIC to a:1: no answer: call a:1: "
	for chain, want := range map[string]string{
		"send to t: route of t: name server a:1: " + call + "request not sent: dial tcp a:1: connect: connection refused; nothing was sent": "send to t: the core is not running at a:1; nothing was sent",

		call + "request not sent: dial tcp: lookup a: no such host":   "cannot reach a:1: dial tcp: lookup a: no such host",
		call + "request sent, outcome unknown: no answer in time":     "a:1 has not responded in time, and may have handled the request",
		call + "request sent, outcome unknown: connection lost: EOF":  "a:1 has not responded, and may have handled the request: connection lost: EOF",
		"GET_BROKER_CLUSTER_INFO: NO_PERMISSION: User:u is disabled.": "NO_PERMISSION: User:u is disabled.",
		`topic "MY_TOPIC: x" does not exist`:                          `topic "MY_TOPIC: x" does not exist`,
	} {
		if got := plainText(chain, func(string) string { return "the core" }); got != want {
			t.Errorf("%s:\n got %s\nwant %s", chain, got, want)
		}
	}
}

func TestCommandNamesTheServerThatIsNotRunning(t *testing.T) {
	address, dir := harness.FreeAddr(t), t.TempDir()
	core, edge := filepath.Join(dir, "core.yaml"), filepath.Join(dir, "edge.yaml")
	fixture.WriteFile(t, core, "{roles: [namesrv], data: "+dir+", namesrv: {listen: "+address+"}}")
	fixture.WriteFile(t, edge, "{roles: [sidecar], data: "+dir+", sidecar: {inputs: {rocketmq: {listen: "+address+"}}}}")
	for flags, server := range map[string]string{"-c " + core: "the core", "-c " + edge: "the sidecar", "-n " + address: "the server"} {
		got := call(t, nil, strings.Fields("topic list "+flags)...)
		if want := "sluice: " + server + " is not running at " + address + "\n"; got.code != exitFailure || got.err != want {
			t.Errorf("%s: got %+v, want %q", flags, got, want)
		}
	}
	if got := call(t, nil, "topic", "list", "-v", "-c", core); !strings.Contains(got.err, "GET_ALL_TOPIC_LIST_FROM_NAMESERVER") {
		t.Errorf("--verbose hides the request: %+v", got)
	}
}

func TestHostAfterTheHelpFlagIsAnError(t *testing.T) {
	for line, want := range map[string]int{
		"send -h core.example.com orders hello": exitUsage, "consume orders -h core": exitUsage,
		"send -h": exitOK, "send orders -h": exitOK, "send -h --json": exitOK, "spool dump -h dir": exitOK,
	} {
		if got := call(t, nil, strings.Fields(line)...); got.code != want || want == exitUsage && !strings.Contains(got.err, "use -n") {
			t.Errorf("%s: got %+v, want exit code %d", line, got, want)
		}
	}
}

func TestConsumerOfAMissingTopicPrintsOneNote(t *testing.T) {
	fixture.Slow(t)
	s := &testServer{t: t, flags: []string{"-n", startAll(t, t.TempDir()).namesrv, "--timeout", "1m"}}
	notes, ended := new(fixture.Log), make(chan int)
	go func() {
		args := append(strings.Fields("consume late --group g --from first --count 1"), s.flags...)
		ended <- execute(t.Context(), args, streams{strings.NewReader(""), io.Discard, notes, nil})
	}()
	const note = "the topic late does not exist yet; waiting for its first message\n"
	notes.Wait(t, note)
	s.line("send late hello").want(t, exitOK, "SEND_OK")
	if code := <-ended; code != exitOK || notes.String() != note {
		t.Errorf("exit %d, %q; want only the note", code, notes)
	}
}

func TestRunTakesTheDataFlagAndBrokerTakesAName(t *testing.T) {
	fixture.Slow(t)
	data := t.TempDir()
	r := startAll(t, t.TempDir(), "--data", data)
	call(t, nil, "status", "--data", data).want(t, exitOK, "broker")
	call(t, nil, "topic", "create", "t", "-n", r.namesrv, "--broker", "broker-a").want(t, exitOK, r.broker)
	call(t, nil, "topic", "create", "t", "-n", r.namesrv, "--broker", "broker-z").want(t, exitFailure, `no master has the broker name "broker-z"`)
}
