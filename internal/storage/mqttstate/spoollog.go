package mqttstate

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// SpoolLog returns the Log of a spool. awaitsUpstream reports whether the messages of a local topic are
// acknowledged only once an upstream has them.
func SpoolLog(sp *spool.Spool, awaitsUpstream func(topic string) bool) Log {
	return spoolLog{sp, awaitsUpstream, message.NewUniqueKeys(netip.MustParseAddr("127.0.0.1"), os.Getpid(), time.Now)}
}

type spoolLog struct {
	spool          *spool.Spool
	awaitsUpstream func(topic string) bool
	keys           *message.UniqueKeys
}

// Reserve implements Log.
func (l spoolLog) Reserve() (string, int64) { return l.keys.Next(), l.spool.Committed() }

// Find implements Log. It reads the log itself, because the key index may be disabled or incomplete.
func (l spoolLog) Find(ctx context.Context, logOffset int64, messageIDs map[string]bool) (map[string]Location, error) {
	if err := commit.Barrier(ctx, l.spool); err != nil {
		return nil, err
	}
	found := map[string]Location{}
	err := l.spool.EachRecord(logOffset, func(v *message.View) bool {
		if key, _ := message.Property(v.Properties(), message.PropertyUniqueKey); messageIDs[string(key)] {
			var awaits Location
			if topic := string(v.Topic()); l.awaitsUpstream(topic) {
				awaits = Location{topic, v.QueueID(), v.QueueOffset()}
			}
			found[string(key)] = awaits
		}
		return len(found) < len(messageIDs) && ctx.Err() == nil
	})
	if errors.Is(err, spool.ErrNoBoundary) { // a power cut has shortened the log to before the messages
		return found, nil
	}
	return found, errors.Join(err, ctx.Err())
}
