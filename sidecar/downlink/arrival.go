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
	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/expiry"
	"github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/upstream"
)

// Properties of messages that come down.
const (
	// PropertyFrom names the upstream. Lanes do not send the message back there.
	PropertyFrom = expiry.PropertyFrom
	// PropertyVia lists the edges that have fetched the message, with commas between.
	// It ends circles that lead through several.
	PropertyVia = "SLUICE_VIA"
	// PropertyTTL is a message's own time to live, as "90s"; once stored here, what was left of it.
	PropertyTTL = expiry.PropertyTTL
	// PropertySubject is the subject that the message had in NATS.
	PropertySubject = "SLUICE_SUBJECT"
)

// An arrival is a message from either kind of upstream.
type arrival struct {
	ingest.Message // its ID and OrderingKey are for a message whose properties have none
	properties     map[string]string
	place          string           // where an operator finds it upstream
	stored         time.Time        // there, by the upstream's clock
	replyTo        string           // its local REPLY_TO_CLIENT; "" unless it is a request
	record         *message.Message // as it was pulled; nil from NATS
}

// A clock is an upstream's. It goes on by the monotonic clock from one reading, so the
// time of day of this host decides nothing.
type clock struct{ said, at time.Time }

func (c clock) since(t time.Time) time.Duration { return max(c.said.Add(time.Since(c.at)).Sub(t), 0) }

// ttl is the shortest time to live that applies to a message, 0 for none. One that cannot be read is none.
func (l *link) ttl(a *arrival) time.Duration {
	shortest := l.TTL
	for _, text := range []string{a.properties[PropertyTTL], outcome.RequestTimeout(a.properties)} {
		if d, err := timespan.Parse(text); err == nil && d > 0 && (shortest == 0 || d < shortest) {
			shortest = d
		}
	}
	return shortest
}

// land returns nil when each message is either stored or counted as skipped.
func (l *link) land(ctx context.Context, part string, arrivals []arrival, now clock) error {
	for len(arrivals) > 0 {
		plain := l.decompressPrefix(arrivals)
		arrivals = arrivals[len(plain):]
		if err := l.store(ctx, part, plain, now); err != nil {
			return err
		}
	}
	return nil
}

// flush must precede every acknowledgement, also of messages that an earlier attempt or process has stored.
func (l *link) flush(ctx context.Context) error {
	ctx, cancel := lingering(ctx)
	defer cancel()
	if err := l.o.Flush(ctx); err != nil {
		return fmt.Errorf("flush the spool: %w", err)
	}
	return nil
}

// store waits for as long as the topic takes no messages; they go on ageing meanwhile.
func (l *link) store(ctx context.Context, part string, arrivals []arrival, now clock) error {
	patient, cancel := lingering(ctx)
	defer cancel()
	for failures := 0; ; failures++ {
		var messages []ingest.Message
		if arrivals, messages = l.sift(arrivals, now); len(messages) == 0 {
			return nil
		}
		stored, err := l.put(patient, messages)
		if arrivals = arrivals[stored:]; len(arrivals) == 0 {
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
			l.log.Error("a message from the upstream cannot be stored and is skipped", "message", arrivals[0].place, "err", err)
			return nil
		}
		l.report(part, Blocked, fmt.Errorf("store in %s: %w", l.To, err))
		if !wake.Sleep(ctx, upstream.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}.Delay(failures)) {
			return ctx.Err()
		}
	}
}

// put returns how many of the first messages are stored. After an error, the log tells: they may have been
// appended and not confirmed in time.
func (l *link) put(ctx context.Context, messages []ingest.Message) (stored int, err error) {
	cursor := messages[0].Mark.Cursor
	before := l.loggedPosition(cursor)
	if err = l.o.Put(ctx, l.To, messages); err == nil {
		stored = len(messages)
	} else if after := l.loggedPosition(cursor); after != before {
		stored = 1 + slices.IndexFunc(messages, func(m ingest.Message) bool { return m.Mark == after.mark(cursor) })
	}
	l.stored.Add(int64(stored))
	return stored, err
}

// sift counts the messages that are not to be stored, and returns the others in both forms.
func (l *link) sift(arrivals []arrival, now clock) (kept []arrival, messages []ingest.Message) {
	for _, a := range arrivals {
		ttl, age := l.ttl(&a), now.since(a.stored)
		switch {
		case a.properties[upstream.PropertyEdge] == l.o.Edge, slices.Contains(strings.Split(a.properties[PropertyVia], ","), l.o.Edge):
			l.looped.Add(1)
			l.skipped(&a, outcome.Missed)
		case ttl > 0 && age >= ttl:
			l.expired.Add(1)
			l.skipped(&a, outcome.Expired)
			l.log.Debug("the time to live of a message is over", "message", a.place, "age", age, "ttl", ttl)
		default:
			kept, messages = append(kept, a), append(messages, l.local(&a, ttl-age, a.stored.Add(age)))
		}
	}
	l.o.Commands.Flush() // before a later message moves the position past those that were skipped
	return kept, messages
}

// local makes the message to store. Properties that steer a broker are left out: the upstream
// has acted on them, and here they would delay the message again or make it half a transaction.
func (l *link) local(a *arrival, left time.Duration, upstreamNow time.Time) ingest.Message {
	m, props := a.Message, maps.Clone(a.properties)
	m.ID, m.OrderingKey = cmp.Or(props[message.PropertyUniqueKey], m.ID), cmp.Or(props[message.PropertyShardingKey], m.OrderingKey)
	m.Key, m.Tag = props[message.PropertyKeys], props[message.PropertyTags]
	m.WaitedLevel, _ = strconv.Atoi(props[message.PropertyDelay])
	props[PropertyFrom], props[PropertyVia] = l.Upstream, identity.Path(props[PropertyVia]).Fetched(l.o.Edge)
	if l.To == streams.GapTopic && props[origin.Property]+props[upstream.PropertyEdge] == "" {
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
	m.Encoded = message.AppendProperty(m.Encoded, message.PropertyReplyToClient, a.replyTo)
	return m
}
