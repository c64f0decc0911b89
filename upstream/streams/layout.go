package streams

import (
	"cmp"
	"math"
	"reflect"
	"slices"
)

// gapPolicy bounds the gap records that wait for an upstream that is away while another takes them.
var gapPolicy = Policy{Name: GapStream, Topics: []string{GapTopic}, MaxBytes: 16 << 20, Priority: math.MaxInt32}

// A layout says which stream a topic is in. It is replaced, never changed.
type layout struct {
	streams  []*Stream          // gaps, the configured ones, default, the draining ones
	*Index                      // of the same, up to default
	draining map[string]*Stream // by topic
}

func (l *layout) of(topic string) *Stream {
	if s := l.draining[topic]; s != nil {
		return s
	}
	return l.streams[l.position(topic)]
}

// install replaces the layout. Accounts take what they hold, and what is under way to them, along.
func (t *Table) install(policies, draining []Policy) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.layout.Load()
	existing := make(map[string]*Stream, len(old.streams))
	for _, s := range old.streams {
		existing[s.Policy().Name] = s
	}
	l := &layout{Index: Settings{Policies: policies}.Index(), draining: map[string]*Stream{}}
	for i, p := range slices.Concat(l.policies, draining) {
		s := existing[p.Name]
		if s == nil {
			s = &Stream{}
		}
		p = p.WithDefaults(t.maxBytes)
		s.policy.Store(&p)
		s.references, s.obstacles = newReferences(&p), obstacles{}
		if l.streams = append(l.streams, s); i >= len(l.policies) {
			for _, topic := range p.Topics {
				l.draining[topic] = s
			}
		}
	}
	t.layout.Store(l)
	for _, a := range t.list {
		a.moveLocked(l.of(a.queue.Topic()))
	}
	for _, s := range old.streams {
		s.relievedLocked()
	}
}

// rearrange puts a layout into force and into the ledger. Called with work held.
func (t *Table) rearrange(policies, draining []Policy) error {
	t.fence.Lock() // no account is being opened, with the groups of the old layout
	t.install(policies, draining)
	t.fence.Unlock()
	same := func(a, b Policy) bool { return reflect.DeepEqual(a, b) }
	if b := t.ledger.read(); !slices.EqualFunc(b.Policies, policies, same) || !slices.EqualFunc(b.Draining, draining, same) {
		t.ledger.note(func(b *book) { b.Policies, b.Draining = policies, draining })
	}
	return cmp.Or(t.regroup(), t.takeStock(), t.ledger.flush())
}

// topicsHeld lists the topics of which a stream holds messages.
func (t *Table) topicsHeld(s *Stream) (topics []string) {
	for _, a := range t.those(func(a *account) bool { return a.stream == s && a.held.messages > 0 }) {
		topics = append(topics, a.queue.Topic())
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// retireDrained lets topics go from draining streams that hold nothing of them any more, and the
// streams with their last. Called with work held.
func (t *Table) retireDrained() error {
	l := t.layout.Load()
	var draining []Policy
	topics := 0
	for _, s := range l.streams[len(l.policies):] {
		p := *s.Policy()
		if p.Topics = t.topicsHeld(s); len(p.Topics) > 0 {
			draining, topics = append(draining, p), topics+len(p.Topics)
		}
	}
	if topics == len(l.draining) {
		return nil
	}
	return t.rearrange(t.ledger.read().Policies, draining)
}
