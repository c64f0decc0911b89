package downlink

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Properties of messages that come down.
const (
	// PropertyVia lists the edges that have fetched the message, with commas between.
	// It ends circles that lead through several.
	PropertyVia = "SLUICE_VIA"
	// PropertyTTL is a message's own time to live, as "90s"; once stored here, what was left of it.
	PropertyTTL = expiry.PropertyTTL
	// PropertySubject is the subject that the message had in NATS.
	PropertySubject = fetch.PropertySubject
)

// TimeToLive returns the shortest time to live that applies to a message: 0 for none, or outcome.Lapsed.
func (l *link) TimeToLive(properties map[string]string) time.Duration {
	own := outcome.TimeToLive(properties)
	if own == 0 || l.TTL > 0 && l.TTL < own {
		return l.TTL
	}
	return own
}

// Store returns nil when each message is either stored or counted as skipped.
func (l *link) Store(ctx context.Context, part string, arrivals []fetch.Message, now fetch.Clock) error {
	for len(arrivals) > 0 {
		plain := l.decompressPrefix(arrivals)
		arrivals = arrivals[len(plain):]
		if err := l.store(ctx, part, plain, now); err != nil {
			return err
		}
	}
	return nil
}

// Flush makes the stored messages and the reported gaps durable.
func (l *link) Flush(ctx context.Context) error {
	if err := l.flush(ctx); err != nil || l.o.Checkpoints == nil {
		return err
	}
	return l.o.Checkpoints.Flush()
}

// flush must precede every acknowledgement, also of messages that an earlier attempt or process has stored.
func (l *link) flush(ctx context.Context) error {
	ctx, cancel := fetch.Lingering(ctx)
	defer cancel()
	if err := l.o.Flush(ctx); err != nil {
		return fmt.Errorf("flush the spool: %w", err)
	}
	return nil
}

// store waits for as long as the topic takes no messages; they go on ageing meanwhile.
func (l *link) store(ctx context.Context, part string, arrivals []fetch.Message, now fetch.Clock) error {
	patient, cancel := fetch.Lingering(ctx)
	defer cancel()
	for failures := 0; ; failures++ {
		var messages []ingest.Message
		arrivals, messages = l.sift(arrivals, now)
		if len(messages) == 0 {
			return nil
		}
		stored, err := l.put(patient, messages)
		arrivals = arrivals[stored:]
		if len(arrivals) == 0 {
			return nil
		}
		// Only this code blames a message; a topic that is read-only must not cost any.
		illegal := protocol.AsError(err).Code == protocol.MessageIllegal
		if half := len(arrivals) / 2; illegal && half > 0 {
			if err := l.store(ctx, part, arrivals[:half], now); err != nil {
				return err
			}
			return l.store(ctx, part, arrivals[half:], now)
		} else if illegal {
			l.refused.Add(1)
			l.skipped(&arrivals[0], outcome.Refused)
			l.o.Commands.Flush()
			l.log.Error("a message from the upstream cannot be stored and is skipped", "message", arrivals[0].Place, "err", err)
			return nil
		}
		l.report(part, Blocked, fmt.Errorf("store in %s: %w", l.To, err))
		if !wake.Sleep(ctx, forward.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}.Delay(failures)) {
			return ctx.Err()
		}
	}
}

// put returns how many of the first messages are stored. After an error, the log tells: they may have been
// appended and not confirmed in time.
func (l *link) put(ctx context.Context, messages []ingest.Message) (stored int, err error) {
	cursor := messages[0].Mark.Cursor
	before := l.loggedPosition(cursor)
	err = l.o.Put(ctx, l.To, messages)
	if err == nil {
		stored = len(messages)
	} else if after := l.loggedPosition(cursor); after != before {
		stored = 1 + slices.IndexFunc(messages, func(m ingest.Message) bool { return m.Mark == positionMark(cursor, after) })
	}
	l.stored.Add(int64(stored))
	return stored, err
}

// sift counts the messages that are not to be stored, and returns the others in both forms.
func (l *link) sift(arrivals []fetch.Message, now fetch.Clock) (kept []fetch.Message, messages []ingest.Message) {
	for _, a := range arrivals {
		ttl, age := l.TimeToLive(a.Properties), now.Since(a.Stored)
		switch {
		case !l.keepsTopics && (a.Properties[forward.PropertyEdge] == l.o.Edge || identity.Path(a.Properties[PropertyVia]).Has(l.o.Edge)):
			l.looped.Add(1)
			l.skipped(&a, outcome.Missed)
		case outcome.IsOver(ttl, age):
			l.expired.Add(1)
			l.skipped(&a, outcome.Expired)
			l.log.Debug("the time to live of a message is over", "message", a.Place, "age", age, "ttl", ttl, "property", a.Properties[PropertyTTL])
		default:
			kept, messages = append(kept, a), append(messages, l.local(&a, ttl-age, a.Stored.Add(age)))
		}
	}
	l.o.Commands.Flush() // before a later message moves the position past those that were skipped
	return kept, messages
}

// local makes the message to store. Properties that steer a broker are left out: the upstream
// has acted on them, and here they would delay the message again or make it half a transaction.
func (l *link) local(a *fetch.Message, left time.Duration, upstreamNow time.Time) ingest.Message {
	m := ingest.Message{Body: a.Body, Flag: a.Flag, SysFlag: a.SysFlag, BornTimestamp: a.BornTimestamp, QueueKey: a.QueueKey, Local: a.Local}
	if a.Position.Known() {
		m.Mark = l.markOf(a.Source, a.Position)
	}
	props := make(map[string]string, len(a.Properties))
	maps.Copy(props, a.Properties)
	m.ID, m.OrderingKey = cmp.Or(props[message.PropertyUniqueKey], a.ID), cmp.Or(props[message.PropertyShardingKey], a.OrderingKey)
	m.Key, m.Tag = props[message.PropertyKeys], props[message.PropertyTags]
	m.WaitedLevel, _ = strconv.Atoi(props[message.PropertyDelay])
	props[origin.PropertyFrom], props[PropertyVia] = l.Upstream, identity.Path(props[PropertyVia]).Fetched(l.o.Edge)
	if l.To == streams.GapTopic && props[origin.Property]+props[forward.PropertyEdge] == "" {
		props[origin.Property] = l.Upstream // else it would pass for a gap record of this sidecar
	}
	if left > 0 {
		props[PropertyTTL] = max(left.Round(time.Millisecond), time.Millisecond).String()
	}
	props[expiry.PropertyFetched] = l.o.Expiry.Stamp(l.To, left, upstreamNow)
	for _, name := range slices.Sorted(maps.Keys(props)) {
		steers := message.IsSystemProperty(name) && name != message.PropertyCorrelationID ||
			name == message.PropertyInnerMultiDispatch || name == message.PropertyShardingKey
		if !steers && !strings.ContainsAny(name+props[name], "\x01\x02") {
			m.Encoded = message.AppendProperty(m.Encoded, name, props[name])
		}
	}
	m.Encoded = message.AppendProperty(m.Encoded, message.PropertyReplyToClient, l.replyClientID(a.ReplyTo))
	return m
}
