package mqtt

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A doubtfulSpool stores messages. Without a quorum it cannot confirm that, and after retention it does not find them.
type doubtfulSpool struct {
	Ingest
	storedLog
	site            *site
	quorum, deleted atomic.Bool
}

var errNoQuorum = errors.New("no quorum has confirmed the write")

func (d *doubtfulSpool) PutPrefix(ctx context.Context, c ingest.Client, topic string, m []ingest.Message) (int, []ingest.Stored, error) {
	n, stored, err := d.Ingest.PutPrefix(ctx, c, topic, m)
	if !d.quorum.Load() {
		return n, nil, errNoQuorum
	}
	return n, stored, err
}

func (d *doubtfulSpool) Find(ctx context.Context, from int64, ids map[string]bool) (map[string]mqttstate.Location, error) {
	switch {
	case !d.quorum.Load():
		return nil, errNoQuorum
	case d.deleted.Load():
		return map[string]mqttstate.Location{}, nil
	}
	return (&storedLog{stored: d.site.Stored()}).Find(ctx, from, ids)
}

func TestQoS2WithAnUnknownOutcomeIsStoredOnceThoughItsClientReturnsAfterRetention(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		spool := &doubtfulSpool{Ingest: s.o.Ingest, site: s}
		s.o.Ingest, s.o.Log = spool, spool
		p := s.connect(5, "p", lasting)
		p.publish(2, 1, "t", "a")
		p.answered(packets.DISCONNECT, 0, 0x89)
		time.Sleep(time.Minute)
		spool.quorum.Store(true)
		time.Sleep(time.Minute)
		spool.deleted.Store(true)
		p = s.connect(5, "p", lasting)
		p.publish(2, 1, "t", "a", dup)
		p.answered(packets.PUBREC, 1, 0)
		s.Expect(t, "a")
	})
}
