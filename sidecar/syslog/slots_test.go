package syslog

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/spool"
)

// An unconfirmedEngine stores everything, and reports an unknown outcome for every other request.
type unconfirmedEngine struct {
	*broker.Broker
	puts int
}

func (e *unconfirmedEngine) PutMarked(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message, marks []landing.Mark) ([]broker.PutResult, error) {
	results, err := e.Broker.PutMarked(ctx, topic, from, messages, marks)
	if e.puts++; e.puts%2 == 1 {
		return nil, protocol.Errorf(protocol.SystemError, "the outcome is unknown")
	}
	return results, err
}

func TestARetryAfterAnUnknownOutcomeRepeatsNoLine(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = sp.Close() }()
		b, err := broker.New(broker.Options{Dir: dir, AutoCreateTopics: true}, sp)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		engine := &unconfirmedEngine{Broker: b}
		path, err := ingest.New(ingest.Options{Engine: engine, Spool: sp})
		if err != nil {
			t.Fatal(err)
		}
		d, err := New(Options{Topic: "syslog", Ingest: path.Door("syslog")})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			d.store(t.Context(), ingest.Client{Trusted: true}, []ingest.Message{{Body: []byte("a")}, {Body: []byte("b")}})
		}
		var stored []string
		err = sp.EachRecord(0, func(v *message.View) bool { stored = append(stored, string(v.Body())); return true })
		if err != nil || engine.puts != 4 || !slices.Equal(stored, []string{"a", "b", "a", "b"}) {
			t.Errorf("%d attempts have stored %q: %v", engine.puts, stored, err)
		}
	})
}
