package main

import (
	"math"
	"strings"
	"testing"
)

func TestSimulateCountsCompressionAndLinger(t *testing.T) {
	const config = `
roles: [sidecar]
sidecar:
  store: {max_bytes: 1GiB}
  upstreams: {core: {kind: rocketmq, url: "wss://core.example.com"}}
`
	for args, want := range map[string]struct{ link, disk float64 }{ // bytes for each reading
		"--set=sidecar.upstreams.core.linger=0s":                 {370, 134},
		"--compression=6 --set=sidecar.upstreams.core.linger=0s": {237, 36},
		"--compression=6": {112, 36},
		"--compression=6 --set=sidecar.upstreams.core.linger=1s --set=sidecar.compress_backlog=false": {48, 322},
	} {
		p := predictionOf(t, simulated(t, config, strings.Fields("--json --offline=60d --rate=default=10/s:102B "+args)...))
		link, disk := float64(p.DailyLinkBytes["core"])/864_000, (1<<30)/float64(p.Streams[0].Held)
		if math.Abs(link/want.link-1) > 0.05 || math.Abs(disk/want.disk-1) > 0.05 {
			t.Errorf("%q: %.0f link bytes and %.0f disk bytes, want %v", args, link, disk, want)
		}
	}
}

func TestSimulateCountsTheUpkeepOfDownlinksOnce(t *testing.T) {
	const config = `
roles: [sidecar]
sidecar:
  upstreams: {core: {kind: rocketmq, url: "wss://core.example.com"}}
  downlinks: {a: {upstream: core, from: a}, b: {upstream: core, from: b}}
`
	p := predictionOf(t, simulated(t, config, "--json", "--rate=default=1/d:100B"))
	if bytes := p.DailyLinkBytes["core"]; bytes < 650e3 || bytes > 750e3 || len(p.MeasuredLinks) > 0 {
		t.Errorf("%d bytes a day, measured for %q", bytes, p.MeasuredLinks)
	}
}
