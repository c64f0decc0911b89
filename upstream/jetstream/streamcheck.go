package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/upstream/fetch"
)

// resume compares the position with the consumer and the stream, at the start of a session.
func (c *consumer) resume(ctx context.Context, js jetstream.JetStream, info *jetstream.ConsumerInfo) error {
	// The first consumer sets the position, and so does one that an operator has made anew.
	adopted := c.at.Consumer != info.Created.UnixNano()
	if adopted {
		c.at.Next = int64(info.Delivered.Stream) + 1
	}
	c.unfiltered = nil
	err := c.checkStream(ctx, js, info, adopted)
	if errors.Is(err, nats.ErrPermissionViolation) {
		c.Logger().Warn("cannot read the stream; messages that it has deleted, or that a restore of this edge has undone, go unnoticed", "err", err)
	} else if err != nil {
		return err
	}
	c.at.Consumer = info.Created.UnixNano()
	return c.Save(ctx, c.source, c.at)
}

// checkStream reports what the stream has lost or deleted, and fetches what only the store lacks.
func (c *consumer) checkStream(ctx context.Context, js jetstream.JetStream, info *jetstream.ConsumerInfo, adopted bool) error {
	stream, err := deniable(ctx, c, "STREAM.INFO."+c.Stream, func(ctx context.Context) (jetstream.Stream, error) {
		return js.Stream(ctx, c.Stream)
	})
	if err != nil {
		return err
	}
	described := stream.CachedInfo()
	switch state := described.State; {
	case described.Cluster != nil && described.Cluster.Leader == "": // a replica has responded, and may be behind
		return errNoLeader
	case !mayHold(&described.Config, c.From) && info.NumPending == 0 && info.NumAckPending == 0:
		return fmt.Errorf("the stream has the subjects %v, but not %s; set the downlink's stream to the one that has it", described.Config.Subjects, c.From)
	case adopted:
		c.at.Next = max(c.at.Next, int64(state.FirstSeq))
	case c.at.Next > int64(state.LastSeq)+1:
		c.ReportGap(fetch.Lost, 0)
		c.at.Next = int64(state.LastSeq) + 1
	}
	if !slices.ContainsFunc(filtersOf(info.Config), func(filter string) bool { return subjectCovers(filter, c.From) }) {
		return nil // the consumer leaves out messages by design
	}
	if c.wantsAll(&described.Config) {
		c.unfiltered = stream
		c.passDeleted(described.State.FirstSeq)
	}
	return c.refetch(ctx, stream, info)
}

// mayHold reports whether a stream can get messages of a subject. Servers accept a consumer for any subject.
func mayHold(config *jetstream.StreamConfig, subject string) bool {
	return config.Mirror != nil || len(config.Sources) > 0 || config.SubjectTransform != nil ||
		slices.ContainsFunc(config.Subjects, func(own string) bool { return subjectsOverlap(own, subject) })
}

// wantsAll reports whether each message of a stream is for this downlink, and none supersedes another. The server
// does not tell how far a filter has skipped, so in other streams a deletion proves no gap.
func (c *consumer) wantsAll(config *jetstream.StreamConfig) bool {
	others := slices.ContainsFunc(config.Subjects, func(subject string) bool { return !subjectCovers(c.From, subject) })
	return !others && config.Mirror == nil && len(config.Sources) == 0 && config.MaxMsgsPerSubject <= 0 && !config.AllowRollup
}

// passDeleted reports the messages from the position up to a sequence as deleted.
func (c *consumer) passDeleted(before uint64) {
	if n := int64(before) - c.at.Next; n > 0 {
		c.ReportGap(fetch.Deleted, n)
		c.at.Next += n
	}
}

// refetch stores the messages after the position that the consumer counts as acknowledged, as it does after a restore
// of this edge. It reads them from the stream, because a consumer cannot be moved back without further rights.
func (c *consumer) refetch(ctx context.Context, stream jetstream.Stream, info *jetstream.ConsumerInfo) error {
	if info.AckFloor.Consumer == 0 { // nothing was acknowledged, so an operator has put the consumer there
		return nil
	}
	now := clockOf(info)
	for c.at.Next <= int64(info.AckFloor.Stream) {
		m, err := deniable(ctx, c, "GET."+c.Stream, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
			return stream.GetMsg(ctx, uint64(c.at.Next), jetstream.WithGetMsgSubject(c.From))
		})
		if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Sequence > info.AckFloor.Stream {
			return nil
		} else if err != nil {
			return err
		}
		d := delivery{
			&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data},
			&nats.MsgMetadata{Stream: c.Stream, Sequence: nats.SequencePair{Stream: m.Sequence}, Timestamp: m.Time},
		}
		if err := c.take(ctx, []delivery{d}, true, now); err != nil {
			return err
		}
	}
	return nil
}

// checkSequences reports the gaps that the sequences of a sorted batch show.
func (c *consumer) checkSequences(ctx context.Context, batch []delivery) error {
	logged := c.LastStored(c.source)
	for _, d := range batch {
		if at := d.position(); at.Offset < c.at.Next && at.Offset <= logged.Offset && at.Stored > logged.Stored {
			c.ReportGap(fetch.Lost, 0) // a newer message has a used sequence
			c.at.Next = at.Offset
			return c.Save(ctx, c.source, c.at)
		}
	}
	if first := batch[0].meta.Sequence.Stream; c.unfiltered != nil && int64(first) > c.at.Next {
		described, err := c.unfiltered.Info(ctx)
		if err != nil {
			return err
		}
		c.passDeleted(min(described.State.FirstSeq, first))
	}
	return nil
}

// subjectCovers reports whether each subject that matches the pattern narrow also matches wide.
func subjectCovers(wide, narrow string) bool {
	for {
		tokenW, restW, moreW := strings.Cut(wide, ".")
		tokenN, restN, moreN := strings.Cut(narrow, ".")
		switch {
		case tokenW == ">":
			return true
		case tokenN == ">" || tokenW != tokenN && tokenW != "*":
			return false
		case !moreW || !moreN:
			return moreW == moreN
		}
		wide, narrow = restW, restN
	}
}
