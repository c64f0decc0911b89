package http

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// The server refuses samples that are older than its newest, as Prometheus does without a window for them.
func TestProbesCostNoSamplesOfRemoteWrite(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct{ expired, flakyPercent int }{
		"a few expired": {expired: 5}, "many expired": {expired: 150}, "flaky": {flakyPercent: 50}, "very flaky": {flakyPercent: 80},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			var mu sync.Mutex
			rng, newest := rand.New(rand.NewPCG(1, 2)), c.expired
			d := newServer(t, func(w http.ResponseWriter, r received) {
				mu.Lock()
				defer mu.Unlock()
				switch sample, _ := strconv.Atoi(r.body); {
				case rng.IntN(100) < c.flakyPercent:
					w.WriteHeader(http.StatusInternalServerError)
				case sample < newest:
					http.Error(w, "out of order sample", http.StatusBadRequest)
				default:
					newest = sample
				}
			}).driver(Options{})
			dead, waiting := deliver(t, d, asRemoteWrite(forwardtest.Spooled(0, c.expired+60)))
			if len(dead) != c.expired || waiting > 0 {
				t.Errorf("%s: %d wait, and these are dead letters: %v", name, waiting, dead)
			}
		})
	}
}

// In a queue that several APIs share, the refused request may be of one without a time window.
func TestNoProbeOvertakesAnUntriedRequestOfRemoteWrite(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		ms := relayedWith(60, "%02d", "/hook")
		asRemoteWrite(ms[10:])
		s := newServer(t, func(w http.ResponseWriter, r received) {
			if r.body < "10" {
				w.WriteHeader(http.StatusBadRequest)
			}
		})
		dead, waiting := deliver(t, s.driver(Options{}), ms)
		var samples []string
		for _, r := range s.received() {
			if r.body >= "10" {
				samples = append(samples, r.body)
			}
		}
		if len(dead) != 10 || waiting > 0 || len(samples) != 50 || !slices.IsSorted(samples) {
			t.Errorf("dead letters %v, %d wait, samples %v", dead, waiting, samples)
		}
	})
}

// The server refuses an export with a point that is older than its newest, as Prometheus does.
func TestExpiredExportsPassInOrderAtThePaceOfTheLink(t *testing.T) {
	const expired, all = 130, 200
	fixture.Bubble(t, func(t *testing.T) {
		newest, stored := expired, 0
		d := newServer(t, slowly(func(w http.ResponseWriter, r received) {
			var export struct{ ResourceMetrics []int }
			_ = json.Unmarshal([]byte(r.body), &export)
			if slices.Min(export.ResourceMetrics) < newest {
				http.Error(w, "out of bounds", http.StatusBadRequest)
				return
			}
			newest, stored = slices.Max(export.ResourceMetrics), stored+len(export.ResourceMetrics)
		})).driver(Options{URL: "/api/v1/otlp"})
		began := time.Now()
		dead, waiting := deliver(t, d, relayedWith(all, `{"resourceMetrics":[%d]}`, "/v1/metrics"))
		if took := time.Since(began); len(dead) != expired || stored != all-expired || waiting > 0 || took > time.Minute {
			t.Errorf("after %s, %d are stored, %d wait, and %d are dead letters", took, stored, waiting, len(dead))
		}
	})
}
