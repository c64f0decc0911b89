package mqtt

import (
	"context"
	"slices"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	partStore     = "store"        // of a downlink
	sourceSession = "mqtt session" // of its sequence numbers
)

// A receiver stores and acknowledges the packets of a session's inbox. MQTT wants them acknowledged in order, so one
// downlink that waits holds up the others.
type receiver struct {
	*session
	// replayed has the topics that have had a message soon after a SUBSCRIBE, if the server has no identifiers.
	replayed map[string]bool
	warned   bool // of a message that no downlink takes
}

// A share is what a batch has for one downlink.
type share struct {
	*downlink
	sequence int64 // of its last message
	messages []fetch.Message
	echoes   int64
	repeats  map[fetch.Cause]int64
}

// A plan says what becomes of a batch.
type plan struct {
	links  *downlinkList
	shares []*share
	topics map[string]topicRow // as they will be once the batch is stored
}

// receive runs until the connection is closed. ctx ends with it.
func (s *session) receive(ctx context.Context) {
	r := receiver{session: s, replayed: map[string]bool{}}
	for s.inbox.filled.Wait(ctx) {
		for batch := s.inbox.take(); len(batch) > 0; batch = s.inbox.take() {
			r.handle(ctx, batch)
			s.renewIfIncomplete()
		}
		s.renewIfIncomplete()
	}
	for batch := s.inbox.take(); len(batch) > 0; batch = s.inbox.take() {
		r.handle(ctx, batch)
	}
	s.reportDropped()
}

// renewIfIncomplete asks for a new connection, which brings what the inbox has dropped, or ends a session without downlinks.
func (s *session) renewIfIncomplete() {
	if !s.inbox.isIncomplete() || !s.c.open() {
		return
	}
	inGrace := len(s.d.fetcher.list.Load().all) == 0 && s.d.wantsSession()
	if !inGrace && !s.c.unwanted.Swap(true) {
		s.d.retireAll()
	}
}

// handle returns when a batch is acknowledged, or the connection is closed.
func (r *receiver) handle(ctx context.Context, whole []arrival) {
	defer r.inbox.done(whole)
	r.state.receiving.Lock()
	defer r.state.receiving.Unlock()
	batch, links := whole, r.d.fetcher.list.Load()
	if len(links.all) == 0 {
		r.inbox.abandon()
		return
	}
	if !r.c.open() { // the server sends the others again
		batch = slices.DeleteFunc(slices.Clone(batch), func(a arrival) bool { return a.qos > 0 })
	}
	p := r.plan(links, batch)
	if !r.commit(ctx, p) {
		r.abandon(p, batch)
		return
	}
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	for i := range batch {
		switch a := &batch[i]; {
		case a.release:
			r.c.sendAckLocked(packets.PUBCOMP, a.id)
		case a.qos == 2:
			r.c.sendAckLocked(packets.PUBREC, a.id)
		case a.qos == 1:
			r.c.sendAckLocked(packets.PUBACK, a.id)
		}
	}
}

// plan decides about each packet, and sets the receipts.
func (r *receiver) plan(links *downlinkList, batch []arrival) *plan {
	p := &plan{links: links, topics: map[string]topicRow{}}
	for i := range batch {
		a := &batch[i]
		if a.release {
			r.state.release(a.id)
			continue
		}
		l := links.matching(a.topic)
		if l == nil {
			r.warnOfStray(a)
			continue
		}
		to := r.shareOf(p, l)
		earlier := r.state.receiptOf(a)
		// Only QoS 2 keeps a packet id in use until it is released. The log says nothing about a receipt under a former name.
		if earlier != nil && earlier.QoS == 2 && (earlier.Downlink == "" || earlier.Downlink == l.name) {
			if earlier.Downlink != "" {
				r.noteDelivered(p, a) // a crash may have come before that was saved
			}
			continue
		}
		sentAgain := earlier != nil && (earlier.QoS == 2 || a.duplicate)
		taken := &receipt{Digest: a.digest, QoS: a.qos}
		if m, wanted := r.judge(p, to, a, sentAgain); wanted {
			to.sequence++
			m.Source, m.Position, m.QueueKey = sourceSession, fetch.Position{Offset: to.sequence}, l.name
			to.messages, taken.Downlink, taken.Sequence = append(to.messages, m), l.name, to.sequence
			a.sequence = to.sequence
		}
		if a.qos > 0 {
			r.state.setReceipt(a.id, taken)
		}
	}
	return p
}

func (r *receiver) warnOfStray(a *arrival) {
	if !r.warned {
		r.d.o.Logger.Warn("the session at the server has a subscription that no downlink has; dropping its messages", "topic", serverText(a.topic))
	}
	r.warned = true
}

func (r *receiver) shareOf(p *plan, l *downlink) *share {
	for _, s := range p.shares {
		if s.downlink == l {
			return s
		}
	}
	s := &share{downlink: l, sequence: l.LastStored(sourceSession).Offset, repeats: map[fetch.Cause]int64{}}
	r.state.dropReceiptsAfter(l.name, s.sequence)
	p.shares = append(p.shares, s)
	return s
}

// judge returns the message to store. It returns false only for one that is certainly known here: a counted echo, or a
// replay that equals the last message of its topic. Any other that may be known is stored and reported.
func (r *receiver) judge(p *plan, to *share, a *arrival, sentAgain bool) (m fetch.Message, wanted bool) {
	if r.d.o.StatusTopic != "" && a.topic == r.d.withEdge(r.d.o.StatusTopic) {
		return m, false
	}
	if a.oversized {
		to.ReportGap(fetch.TooLarge, 1)
		return m, false
	}
	name, row, intact := to.prefixes.Apply(a.topic), r.topicOf(p, a), r.intact[to.filter]
	replay := r.isReplay(a, intact)
	// The server had sent this before it could get the site's own change, which will replace it there.
	outdated := (replay || a.queued) && to.retained != nil && to.retained.RetainedSince(name, r.c.backlogStart)
	equal := a.digest == row.Last || a.digest == row.Sent
	if replay && equal {
		row.Retained = true
		p.topics[a.topic] = row
		if !outdated && to.retained != nil {
			to.retained.Retain(a.message(name, true, r.d.localTopic), r.c.backlogStart)
		}
		return m, false
	}
	by := foreign
	if !replay {
		by = r.authorOf(a, row, sentAgain)
	}
	returned := a.names(r.d.Ledger().Edge())
	switch {
	case by == echoed:
		to.echoes++
		return m, false
	case by == inDoubt:
		to.repeats[fetch.Echoed]++
	case sentAgain:
		to.repeats[fetch.Redelivered]++
	case replay && intact && a.qos > 0 && row.Last != 0, // the session should have had it
		equal && a.retain && r.c.version == mqtt311: // it may be a replay for an earlier connection
		to.repeats[fetch.Replayed]++
	case returned:
		to.repeats[fetch.Returned]++
	}
	retain := r.noteDelivered(p, a) && !outdated && by == foreign
	m = a.message(name, retain, r.d.localTopic)
	m.Local = returned || by == inDoubt
	return m, true
}

// authorOf returns foreign, echoed or inDoubt. Under MQTT 5, an echo comes only from a server that ignores No Local.
func (r *receiver) authorOf(a *arrival, row topicRow, sentAgain bool) authorship {
	if r.c.version == mqtt5 && a.userProperty(forward.PropertyEdge) != r.d.Ledger().Edge() {
		return foreign
	}
	by := uncounted
	if !sentAgain { // otherwise its first copy may have used up its count
		by = r.state.echoes.classify(a)
	}
	switch {
	case by != uncounted:
		return by
	case row.Echoed:
		return inDoubt
	}
	return foreign
}

// topicOf returns the row of a message's topic, after the earlier messages of its batch.
func (r *receiver) topicOf(p *plan, a *arrival) topicRow {
	if row, changed := p.topics[a.topic]; changed {
		return row
	}
	return r.state.topic(a.topic)
}

// noteDelivered records a message in the row of its topic, and returns whether it is to be retained locally. 3.1.1 clears
// the flag of a new message, and local subscribers must not keep getting the older one.
func (r *receiver) noteDelivered(p *plan, a *arrival) (retain bool) {
	if !a.retain && r.c.version != mqtt311 {
		return false
	}
	row := r.topicOf(p, a)
	retain = a.retain || row.Retained
	row.Last, row.Retained = a.digest, retain && len(a.payload) > 0
	p.topics[a.topic] = row
	return retain
}

// isReplay reports whether a message is a retained one that a SUBSCRIBE has asked for; see encodeSubscribe.
func (r *receiver) isReplay(a *arrival, intact bool) bool {
	switch id := a.properties.SubscriptionIdentifier; {
	case r.c.version == mqtt311: // some servers leave the flag on new messages that they queue
		return a.retain && (!a.queued || a.duplicate)
	case r.c.identifiers:
		return a.retain && id != nil && *id == replayID
	case intact, !a.afterSubscribe, r.replayed[a.topic], len(r.replayed) >= maxTopics:
		return false
	}
	r.replayed[a.topic] = true
	return a.retain
}

// commit makes a plan durable, in the order that a receipt describes. It returns false if ctx ends first.
func (r *receiver) commit(ctx context.Context, p *plan) bool {
	first := p.links.all[0]
	if len(p.shares) > 0 {
		first = p.shares[0].downlink
	}
	if !persist(ctx, first, func(context.Context) error { return r.state.saver.Flush() }) {
		return false
	}
	now := time.Now() // the server does not tell its time
	for _, s := range p.shares {
		s.CountLooped(s.echoes)
		for cause, messages := range s.repeats {
			s.ReportRepeats(cause, messages)
		}
		if s.Store(ctx, partStore, s.messages, fetch.Clock{Said: now, At: now}) != nil || !persist(ctx, s, s.Flush) {
			return false
		}
	}
	for topic, row := range p.topics {
		r.state.changeTopic(topic, func(saved *topicRow) { saved.Last, saved.Retained = row.Last, row.Retained })
	}
	r.state.flushOrLog()
	return true
}

// persist calls f until it succeeds, and shows its failures in the downlink's status. It returns false if ctx ends first.
func persist(ctx context.Context, l fetch.Downlink, f func(context.Context) error) (succeeded bool) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l.Retry(ctx, partStore, nil, func(ctx context.Context) error {
		err := f(ctx)
		succeeded = err == nil
		if succeeded {
			l.Online(partStore, 0)
			stop()
		}
		return err
	})
	return succeeded
}

// abandon drops the receipts of the messages that are not stored, and reports those that the server does not send again.
func (r *receiver) abandon(p *plan, batch []arrival) {
	for _, s := range p.shares {
		stored, lost := s.LastStored(sourceSession).Offset, int64(0)
		r.state.dropReceiptsAfter(s.name, stored)
		for i := range batch {
			if a := &batch[i]; a.qos == 0 && a.sequence > stored && p.links.matching(a.topic) == s.downlink {
				lost++
			}
		}
		if lost > 0 {
			s.ReportGap(fetch.Overflow, lost)
		}
		s.Online(partStore, 0) // the next connection finds out whether it still waits
	}
}
