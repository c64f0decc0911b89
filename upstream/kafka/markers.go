package kafka

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A coordinator ends a transaction with a marker in each of its partitions. Kafka 4.4 omits the marker of a partition
// that has no leader at that moment, as when a single broker restarts after a kill. The records then hold up consumers
// until the producer's next marker, which commits or aborts them regardless of their own outcome. So after a
// connection has ended, a source looks for the marker of its last cursor, and writes missing markers itself.

// An outcome is what a source knows about its last transaction.
type outcome uint8

const (
	unanswered outcome = iota // the coordinator can still be asked
	committed
	aborted
	unknown
)

// A lastCommit is the last transaction whose commit a source has requested.
type lastCommit struct {
	cursor  cursorRecord // without a name if there is none, or its marker has been seen
	outcome outcome
}

// unconfirmed reports whether a connection has ended since the source's last commit.
func (s *source) unconfirmed(p *pool) bool {
	at := s.commitEnds.Load()
	return at != 0 && at != p.ends.Load()+1
}

// askOutcome settles an unanswered commit, before the producer's epoch changes. It asks by aborting: a transaction
// that is still open may have lost records in a power cut.
func (s *source) askOutcome(ctx context.Context, c *cluster) error {
	if s.last.cursor.name == "" || s.last.outcome != unanswered {
		return nil
	}
	switch err := s.end(ctx, c, false); {
	case err == nil:
		s.last.outcome = aborted
	case hasCode(err, kerr.InvalidTxnState):
		s.last.outcome = committed
	case isResponse(err) && !kerr.IsRetriable(err):
		s.last.outcome = unknown
	default:
		return err
	}
	return nil
}

// writeMarkers ends the transaction of a cursor that has no marker, with an empty one on all partitions of its topics.
// Without a known outcome it aborts. Some partitions may have committed, so it reports the messages first: afterwards
// nothing shows the doubt. Acknowledged ones will be reported as lost.
func (d *Driver) writeMarkers(ctx context.Context, s *source, n *forward.Note, t *cursorTable, r cursorRecord) error {
	c, known := d.cluster, unknown
	if r == s.last.cursor && r.producerID == s.id {
		known = s.last.outcome
	}
	if previous, _ := t.get(r.name); known == unknown && s.reported != r {
		d.Ledger().Report(n.Source, max(previous.next, n.First, n.Acked), r.next, forward.CauseUnanswered)
		s.reported = r
	}
	partitions := []*batch{{partition: t.partition}}
	for topic := range strings.FieldsSeq(r.topics) {
		state, err := c.refresh(ctx, topic, false)
		if hasCode(err, kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed) {
			continue
		} else if err != nil {
			return err
		}
		for i := range state.leaders {
			partitions = append(partitions, &batch{partition: partition{topic, int32(i)}})
		}
	}
	err := s.begin(ctx, c, partitions)
	if err == nil {
		err = s.end(ctx, c, known == committed)
	}
	if err != nil {
		return fmt.Errorf("cannot end a transaction that Kafka has left open: %w", err)
	}
	t.decide(r.producerID, r.offset, known == committed)
	return nil
}
