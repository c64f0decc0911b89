package delay

import (
	"context"
	"errors"
	"math"
	"net/netip"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// An Outcome says what became of the wish to take a message back.
type Outcome int

// The outcomes of Recall.
const (
	Unknown   Outcome = iota // no such message waits, nor is it known to have been delivered
	Recalled                 // it will not be delivered
	Delivered                // it was delivered before
)

// maxCopies is how many copies of a message are looked for.
const maxCopies = 64

// Recall takes a message back that waits for its time. Recalled means durably so; asking for
// the same again gives the same. born and host are of who asks. It needs the Spool's key
// index and fails with spool.ErrNoIndex where there is none.
func (s *Scheduler) Recall(ctx context.Context, h message.RecallHandle, born time.Time, host netip.AddrPort) (Outcome, error) {
	for range maxCopies {
		if err := s.o.Spool.AwaitDispatch(ctx); err != nil {
			return Unknown, err
		}
		outcome, again, err := s.timer.recall(ctx, &h, born, host)
		if err != nil || !again {
			return outcome, err
		}
	}
	return Unknown, errors.New("the message keeps moving in the log; try again")
}

// recall does it once. again tells that the message was stored anew in the meantime.
func (t *timer) recall(ctx context.Context, h *message.RecallHandle, born time.Time, host netip.AddrPort) (o Outcome, again bool, err error) {
	target, back, err := t.find(ctx, h)
	switch {
	case err != nil:
		return Unknown, false, err
	case back:
		return Recalled, false, nil
	case target == nil:
		return t.findDelivered(ctx, h)
	}
	w := readWait(target.Properties, target.QueueOffset, target.StoreTimestamp)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case w.Offset < t.passed.gone && !t.passed.handled(w.Unit):
		return Unknown, true, nil
	case w.Offset < max(t.read, t.known) && t.passed.has(w.Unit):
		if t.recalls.has(target, w.Due) {
			return Recalled, false, nil
		}
		return Delivered, false, nil
	}
	key := recallKey([]byte(h.Topic), []byte(h.UniqueKey))
	if at, ok := t.recalls[key]; ok && at.due == w.Due {
		return Recalled, false, nil
	}
	order := message.Message{Topic: message.TopicWheelTimer, BornTimestamp: born.UnixMilli(), BornHost: host, Body: []byte("0")}
	out, _ := target.Property(message.PropertyTimerOutMillis)
	first, _ := target.Property(propertyFirstOut)
	for _, p := range [][2]string{
		{message.PropertyTags, "_RECALL_TAG_"}, {message.PropertyUniqueKey, h.UniqueKey}, {message.PropertyTimerDeleteUniqueKey, key},
		{message.PropertyTimerDeliverMillis, strconv.FormatInt(h.Time, 10)}, {message.PropertyTimerOutMillis, out},
		{message.PropertyRealTopic, h.Topic}, {message.PropertyRealQueueID, "0"}, {propertyFirstOut, first},
	} {
		order.SetProperty(p[0], p[1])
	}
	if err := t.o.Release(context.WithoutCancel(ctx), []message.Message{order}); err != nil {
		return Unknown, false, err
	}
	t.recalls[key] = recalled{w.Due, math.MaxInt64}
	return Recalled, false, nil
}

// find returns the newest copy of the message that a handle names, nil when there is none.
// back tells that it was taken back.
func (t *timer) find(ctx context.Context, h *message.RecallHandle) (target *message.Message, back bool, err error) {
	found, err := t.query(ctx, message.TopicWheelTimer, h.UniqueKey, maxCopies)
	for i := range found {
		m := &found[i]
		topic, _ := m.Property(message.PropertyRealTopic)
		at, _ := strconv.ParseInt(firstOut(m.Properties), 10, 64)
		if topic != h.Topic || at+1 != h.Time {
			continue
		}
		if _, ok := m.Property(message.PropertyTimerDeleteUniqueKey); ok {
			back = true
		} else if target == nil || m.QueueOffset > target.QueueOffset {
			target = m
		}
	}
	return target, back, err
}

// findDelivered looks for a message in its topic whose place in the timer's queue is not
// in the log any more.
func (t *timer) findDelivered(ctx context.Context, h *message.RecallHandle) (Outcome, bool, error) {
	found, err := t.query(ctx, h.Topic, h.UniqueKey, maxCopies)
	for i := range found {
		if out, ok := found[i].Property(message.PropertyTimerOutMillis); ok && err == nil && out == strconv.FormatInt(h.Time-1, 10) {
			return Delivered, false, nil
		}
	}
	return Unknown, false, err
}

func (t *timer) query(ctx context.Context, topic, key string, most int) ([]message.Message, error) {
	var records spool.Records
	defer records.Release()
	if _, err := t.o.Spool.Find(ctx, spool.KeyQuery{Topic: topic, Key: key, Kind: spool.UniqueKey, Max: most}, &records); err != nil {
		return nil, err
	}
	buf := records.AppendTo(nil)
	found, err := decodeAll(nil, buf)
	return found, errors.Join(err, records.Err())
}
