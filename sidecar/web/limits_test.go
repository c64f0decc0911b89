package web

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func TestLimitsAreInTheStatus(t *testing.T) {
	batch := strings.Repeat(`{"body":1}`+"\n", maxBatchLines+1)
	for name, tt := range map[string]struct {
		request string
		limits  []string
	}{
		"ordinary":      {wholeRequest, nil},
		"malformed":     {postLine + asBatch + "Content-Length: 1\r\n\r\nx", nil},
		"large headers": {requestHead + "Connection: close\r\nCookie: " + strings.Repeat("x", 63<<10) + strings.Repeat("\r\nA: 1", 50) + "\r\n\r\nx", nil},
		"body":          {postLine + "Content-Length: 5000000\r\n\r\n", []string{"the size of a request"}},
		"late body":     {requestHead + "\r\n", []string{"the time for a body"}},
		"batch":         {postLine + asBatch + fmt.Sprintf("Content-Length: %d\r\n\r\n", len(batch)) + batch, []string{"batches"}},
		"header bytes":  {requestHead + "Cookie: " + strings.Repeat("x", 70<<10) + "\r\n\r\nx", []string{"headers"}},
		"header fields": {requestHead + "X-" + strings.Join(numberedLines(httpguard.MaxHeaderFields), ": 1\r\nX-") + ": 1\r\n\r\nx", []string{"headers"}},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				d, send := serveInMemory(t, httpguard.MaxConnections, stores)
				_, _ = io.Copy(io.Discard, send(tt.request))
				time.Sleep(time.Minute)
				ingesttest.ExpectLimits(t, d.ingest, tt.limits...)
			})
		})
	}
}

func TestEvictionOfASilentConnectionIsANotice(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, send := serveInMemory(t, 1, stores)
		send(requestHead)
		nextStatus(send(wholeRequest))
		ingesttest.ExpectLimits(t, d.ingest, "connections")
		if status, _, _ := d.ingest.LimitProblems().Summarize(); status != "ok" {
			t.Errorf("status %s", status)
		}
	})
}

func TestCoreReportsItsLimits(t *testing.T) {
	d, _ := recordingDoor(t, Options{Core: localTopics{}, MaxMessage: 1})
	post(d, "xx")
	if found := d.Problems(); len(found) != 1 || found[0].Code != "input-limit-exceeded" {
		t.Errorf("problems %v", found)
	}
}
