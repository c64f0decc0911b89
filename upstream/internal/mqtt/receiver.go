package mqtt

import (
	"context"
	"slices"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/delivery/fetch"
)

const (
	partStore     = "store"        // of a downlink
	sourceSession = "mqtt session" // of its sequence numbers

	overflowInterval = 5 * time.Second // between reports of dropped messages
	finishTimeout    = time.Second     // for each step of an orderly close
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
		}
		// A new connection brings what the inbox has dropped, or ends a session that has no downlinks.
		inGrace := len(s.d.fetcher.list.Load().all) == 0 && s.d.wantsSession()
		if s.inbox.isIncomplete() && !inGrace && !s.c.unwanted.Swap(true) {
			s.d.retireAll()
		}
	}
	for batch := s.inbox.take(); len(batch) > 0; batch = s.inbox.take() {
		r.handle(ctx, batch)
	}
	s.reportDropped()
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
			r.state.setReceipt(a.id, nil)
			continue
		}
		l := links.matching(a.topic)
		if l == nil {
			r.warnOfStray(a)
			continue
		}
		to := r.shareOf(p, l)
		earlier := r.state.receiptOf(a)
		sentAgain := earlier != nil && (a.qos == 2 || a.duplicate)
		// The log says nothing about a receipt from before the downlink was renamed.
		if sentAgain && (earlier.Downlink == "" || a.qos == 2 && earlier.Downlink == l.name) {
			continue
		}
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

// judge returns the message to store, or false for an echo and for a retained message that was delivered before.
func (r *receiver) judge(p *plan, to *share, a *arrival, sentAgain bool) (m fetch.Message, wanted bool) {
	if r.d.o.StatusTopic != "" && a.topic == r.d.withEdge(r.d.o.StatusTopic) {
		return m, false
	}
	if a.oversized {
		to.ReportGap(fetch.TooLarge, 1)
		return m, false
	}
	row, changed := p.topics[a.topic]
	if !changed {
		row = r.state.topic(a.topic)
	}
	is311, intact := r.c.version == mqtt311, r.intact[to.filter]
	switch {
	case r.isReplay(a, intact):
		// Above QoS 0, a session that has lasted has had the message, even if others have followed it.
		if row.Last == a.digest || intact && a.qos > 0 && row.Last != 0 {
			row.Retained = true
			p.topics[a.topic] = row
			return m, false
		}
	case sentAgain:
		to.repeats[fetch.Redelivered]++
	case is311:
		switch by := r.state.echoes.classify(a); {
		case by == echoed:
			to.echoes++
			return m, false
		case by == inDoubt, by == uncounted && row.Echoed:
			to.repeats[fetch.Echoed]++
		}
	}
	retain := a.retain || is311 && row.Retained // 3.1.1 clears the flag, and local subscribers must not keep getting the older message
	if a.retain || is311 {
		row.Last, row.Retained = a.digest, retain && len(a.payload) > 0
		p.topics[a.topic] = row
	}
	return a.message(to.prefixes.Apply(a.topic), retain, r.d.localTopic), true
}

// isReplay reports whether a message is a retained one that a SUBSCRIBE has asked for; see encodeSubscribe.
func (r *receiver) isReplay(a *arrival, intact bool) bool {
	switch id := a.properties.SubscriptionIdentifier; {
	case r.c.version == mqtt311:
		return a.retain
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

// admit passes a packet from the reader to the inbox. The QoS 0 messages that it drops are reported together, a little later.
func (s *session) admit(ctx context.Context, a arrival) {
	if s.inbox.push(ctx, a) || a.qos > 0 {
		return
	}
	l := s.d.fetcher.list.Load().matching(a.topic)
	if l == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.dropped) == 0 {
		time.AfterFunc(overflowInterval, s.reportDropped)
	}
	s.dropped[l]++
}

func (s *session) reportDropped() {
	s.mu.Lock()
	dropped := s.dropped
	s.dropped = map[*downlink]int64{}
	s.mu.Unlock()
	for l, messages := range dropped {
		l.ReportGap(fetch.Overflow, messages)
	}
}

// finish precedes an orderly close. It waits a little for the echoes that are due, and until the server has the
// acknowledgements of what is stored, so that it repeats nothing.
func (s *session) finish() {
	s.await(func() bool { return !s.state.echoes.pending() })
	s.inbox.abandon() // later messages wait for the next connection
	s.await(s.inbox.empty)
	ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	_ = s.c.ping(ctx)
}

// await returns when done does, or after finishTimeout.
func (s *session) await(done func() bool) {
	for deadline := time.Now().Add(finishTimeout); s.c.open() && !done() && time.Now().Before(deadline); {
		time.Sleep(finishTimeout / 100)
	}
}
