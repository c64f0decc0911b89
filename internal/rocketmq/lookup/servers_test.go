package lookup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// respond is a Call to a server whose address is its behaviour, or else its route.
func respond(ctx context.Context, addr string) (*protocol.Command, error) {
	switch addr {
	case "down":
		return nil, errors.New("connection refused")
	case "silent":
		<-ctx.Done()
		return nil, ctx.Err()
	case "unknown":
		return &protocol.Command{Code: int32(protocol.TopicNotExist)}, nil
	}
	return &protocol.Command{Body: []byte(addr)}, nil
}

func TestRouteComesFromTheServerThatKnowsMost(t *testing.T) {
	for _, tt := range []struct {
		name          string
		addrs         []string
		want          string
		first, second time.Duration // that two look-ups take
	}{
		{"failed servers are left", []string{"down", "silent", both}, both, time.Second, 0},
		{"a server lacks the topic", []string{"unknown", "silent", both}, both, 0, 0},
		{"a server is cut off from the brokers", []string{allAway, both}, both, 0, 0},
		{"a server is cut off from one broker", []string{oneAway, both}, both, 0, 0},
		{"a server has never heard of one broker", []string{oneAway, onlyB}, oneAway, 0, 0},
		{"a server knows only a slave", []string{noMaster, onlyB}, onlyB, 0, 0},
		{"a server lacks one master", []string{oneMaster, both}, both, 0, 0},
		{"no server knows a master", []string{noMaster, "unknown"}, noMaster, 0, 0},
		{"only a later server remembers", []string{"unknown", "down", allAway}, allAway, 0, 0},
		{"only the first server remembers", []string{allAway, "unknown"}, allAway, 0, 0},
		{"no server has the topic", []string{"unknown", "silent"}, "unknown", time.Second, time.Second},
		{"no server responds", []string{"silent", "silent"}, "failed", 4 * time.Second, 4 * time.Second},
		{"no servers", nil, "failed", 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Servers{Addrs: tt.addrs, Timeout: time.Second, LastTimeout: 3 * time.Second}
			for _, takes := range []time.Duration{tt.first, tt.second} {
				began, got := time.Now(), "failed"
				if _, resp, err := s.Route(t.Context(), "t", respond); err == nil || errcode.Is(err, protocol.TopicNotExist) {
					got = tt.addrs[resp.Server]
				}
				if got != tt.want || time.Since(began) != takes {
					t.Errorf("%s: %s after %v, want %s after %v", tt.name, got, time.Since(began), tt.want, takes)
				}
			}
		})
	}
}

func TestGraceFindsABrokerThatTheFirstServerLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Servers{Addrs: []string{onlyB, "silent", oneAway}, Timeout: time.Second, Grace: time.Millisecond}
		began := time.Now()
		if r, _, err := s.Route(t.Context(), "t", respond); err != nil || len(r.Brokers) != 2 || time.Since(began) != s.Grace {
			t.Errorf("%+v, %v after %v", r, err, time.Since(began))
		}
	})
}
