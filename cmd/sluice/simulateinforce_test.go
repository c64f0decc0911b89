package main

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

// wantHeld simulates an outage that fills the stream readings, and checks how many messages it holds and which source is named.
func wantHeld(t *testing.T, held int64, source string, args ...string) {
	t.Helper()
	args = slices.Concat([]string{"simulate", "--rate=readings=1/s:100B", "--offline=1h"}, args)
	got := predictionOf(t, call(t, nil, append(args, "--json")...)).Streams[0].Held
	text := call(t, nil, args...).out
	if got != held || !strings.Contains(text, "limits of "+source+";") {
		t.Errorf("%q: %d messages, want %d by the limits of %s:\n%s", args, got, held, source, text)
	}
}

func readingsOf(messages int) string {
	return fmt.Sprintf("[{name: readings, topics: [readings], max_messages: %d}]", messages)
}

// withReadings returns the text of a sidecar's file with a stream readings added.
func withReadings(t *testing.T, file string, messages int) string {
	t.Helper()
	text, err := os.ReadFile(file)
	fixture.Must(t, err)
	return fmt.Sprintf("%s  streams: %s\n", text, readingsOf(messages))
}

func TestSimulateUsesTheFlagsOfTheRunningSidecar(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	r := startAll(t, dir, "--set=sidecar.streams="+readingsOf(100))
	data, other := "--data="+filepath.Join(dir, "data"), filepath.Join(dir, "other.yaml")
	fixture.WriteFile(t, other, withReadings(t, r.file, 200))
	wantHeld(t, 100, "the running sidecar", data)
	wantHeld(t, 100, other, data, "-c", other)
	wantHeld(t, 300, "the running sidecar", data, "--set=sidecar.streams="+readingsOf(300))
	if got := call(t, nil, "simulate", data, "--set=sidecar.nosuch=1"); got.code != 2 || !strings.Contains(got.err, "nosuch") {
		t.Errorf("with an unknown key: %+v", got)
	}
}

func TestSimulateUsesAFileOnlyOnceItIsInForceOrIsAnotherOne(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	r := startAll(t, dir, "--set=reload.watch=false")
	data, other := "--data="+filepath.Join(dir, "data"), filepath.Join(dir, "other.yaml")
	reloaded, edited := withReadings(t, r.file, 100), withReadings(t, r.file, 200)
	fixture.WriteFile(t, r.file, reloaded)
	if got := call(t, nil, "reload", "--window=0s", data); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	fixture.WriteFile(t, r.file, edited)
	fixture.WriteFile(t, other, edited)
	wantHeld(t, 100, "the running sidecar", data, "-c", r.file)
	wantHeld(t, 200, other, data, "-c", other)
	fixture.WriteFile(t, r.file, "sidecar: [")
	wantHeld(t, 100, "the running sidecar", data, "-c", r.file)
}

func TestSimulateUsesTheOverlay(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	r := startAll(t, dir)
	r.stop()
	saved := state.NewFile(segment.OS(), filepath.Join(data, "sidecar", agent.OverlayFile), nil)
	fixture.Must(t, saved.Save(state.JSON(map[string]string{"text": "sidecar.streams: " + readingsOf(100)})))
	const overlaid = ", overridden by the core's overlay"
	args := []string{"--data", data, "-c", r.file}
	whatIf := append(slices.Clip(args), "--set=sidecar.streams="+readingsOf(300))
	wantHeld(t, 100, r.file+overlaid, args...)
	wantHeld(t, 300, r.file+overlaid, whatIf...)
	startAll(t, dir)
	wantHeld(t, 100, "the running sidecar"+overlaid, args...)
	wantHeld(t, 300, "the running sidecar"+overlaid, whatIf...)
}

func TestSimulateMeasuresWhatIsForwardedSinceAReload(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	r := startAll(t, dir, "--set=reload.watch=false")
	data := "--data=" + filepath.Join(dir, "data")
	sendAndDrain := func() {
		var lines strings.Builder
		for i := range 2000 {
			fmt.Fprintf(&lines, "{\"device\": \"freezer-1\", \"celsius\": %d}\n", i/100)
		}
		post(t, "http://"+r.http_+"/v1/topics/readings/messages?split=lines&ordering_key=freezer-1", lines.String())
		if got := call(t, nil, "status", "--until-drained", data); got.code != 0 {
			t.Fatalf("%+v", got)
		}
	}
	unsent := func(args ...string) float64 {
		return predictionOf(t, call(t, nil, append([]string{"simulate", "--json", "--offline=1s", data}, args...)...)).Streams[0].Unsent["core"]
	}
	plain, err := os.ReadFile(r.file)
	fixture.Must(t, err)
	const onChange = "  streams: [{name: default, ordering_key: body.device, on_change: {fields: [celsius=0.5]}}]\n"
	filtered := strings.Replace(string(plain), "upstream: core}", `upstream: core, filter: "body.celsius >= 15"}`, 1)
	for _, step := range []struct {
		file   string
		unsent float64
	}{{string(plain), 0}, {filtered, 0.75}, {string(plain) + onChange, 0.99}, {filtered + onChange, 0.9975}} {
		fixture.WriteFile(t, r.file, step.file)
		if got := call(t, nil, "reload", "--window=0s", data); got.code != 0 {
			t.Fatalf("%+v", got)
		}
		sendAndDrain()
		if got := unsent(); math.Abs(got-step.unsent) > 1e-9 {
			t.Errorf("%g is unsent, want %g with %s", got, step.unsent, step.file)
		}
	}
	text := call(t, nil, "simulate", "--offline=1s", data).out
	if !strings.Contains(text, "core gets 0.25 % (measured)") {
		t.Error(text)
	}
	if got := unsent("--set=sidecar.streams=[]", "--set=sidecar.routes=[{topics: ['*'], upstream: core}]"); got != 0 {
		t.Errorf("%g is unsent without a filter or on_change", got)
	}
}

func TestSimulateMeasuresTheLinkUnlessOtherSettingsAreTried(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	r := startAll(t, dir)
	data := "--data=" + filepath.Join(dir, "data")
	noise := make([]byte, minLinkBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	post(t, "http://"+r.http_+"/v1/topics/pictures/messages", hex.EncodeToString(noise))
	if got := call(t, nil, "status", "--until-drained", data); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	for setting, measured := range map[string]bool{"sidecar.store.max_bytes=1GiB": true, "sidecar.upstreams.core.linger=1m": false} {
		text := call(t, nil, "simulate", "--offline=1s", data, "--set", setting).out
		if strings.Contains(text, "a day to core, while it is online (measured)") != measured {
			t.Errorf("with %s:\n%s", setting, text)
		}
	}
}
