package streams

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
)

// A Disposal says what becomes of the messages of a stream that is removed.
type Disposal string

// The disposals.
const (
	Drain    Disposal = "drain"    // each topic stays under the old policy until nothing of it is held
	Transfer Disposal = "transfer" // they come under the streams that have their topics now
	Discard  Disposal = "discard"  // they are given up, with a gap
)

// Settings are what can change while a Table runs.
type Settings struct {
	Policies []Policy            // the first that matches has a topic
	Removed  map[string]Disposal // by name of a stream that is not among them any more
}

// Check finds what is wrong with the settings by themselves.
func (s Settings) Check() error {
	if _, err := s.CheckPolicies(); err != nil {
		return err
	}
	index := s.Index()
	for _, name := range slices.Sorted(maps.Keys(s.Removed)) {
		if index.Has(name) {
			return fmt.Errorf("stream %q: it is there, and in removed_streams; take it out of one of them", name)
		}
		if how := s.Removed[name]; how != Drain && how != Transfer && how != Discard {
			return fmt.Errorf("removed stream %q: %q is not known: want drain, transfer or discard", name, how)
		}
	}
	return nil
}

// CheckPolicies returns the position of the first policy that is wrong and its error, or -1 and nil.
func (s Settings) CheckPolicies() (position int, err error) {
	before := &Index{names: map[string]bool{}}
	owners := map[string]string{} // by pattern, the name of its stream
	for i := range s.Policies {
		p := &s.Policies[i]
		if err := cmp.Or(p.check(), checkPlace(p, before, owners)); err != nil {
			return i, fmt.Errorf("stream %q: %w", p.Name, err)
		}
		before.add(p)
		for _, pattern := range p.Topics {
			owners[pattern] = p.Name
		}
	}
	return -1, nil
}

// checkPlace returns an error if an earlier stream has the name of p, or one of its topics.
func checkPlace(p *Policy, before *Index, owners map[string]string) error {
	if before.Has(p.Name) {
		return errors.New("name: another stream has it")
	}
	hasAll := owners["*"]
	if before.Has(DefaultStream) {
		hasAll = DefaultStream
	}
	if hasAll != "" {
		return fmt.Errorf("stream %q before it has all topics; put that one last", hasAll)
	}
	for _, topic := range p.Topics {
		owner := owners[topic]
		if _, i := before.patterns.First(topic); i >= 0 && message.ValidateTopic(topic) == nil {
			owner = before.policies[before.owners[i]].Name
		}
		if owner != "" {
			return fmt.Errorf("topics: stream %q before it has %q; the first that matches counts", owner, topic)
		}
	}
	return nil
}

// Check says why settings cannot be applied now. It has no effect.
func (t *Table) Check(s Settings) error {
	if err := s.Check(); err != nil {
		return err
	}
	for _, e := range t.Effects(s) {
		if e.Refused {
			return errors.New(e.String())
		}
	}
	return nil
}

// Apply puts settings into force that passed Check. A removed stream that holds messages drains
// unless they say otherwise, and also where its gap cannot be written.
func (t *Table) Apply(s Settings) {
	defer t.wake.Notify()
	t.work.Lock()
	defer t.work.Unlock()
	var draining []Policy
	var err error
	index := s.Index()
	for _, stream := range t.layout.Load().streams {
		p := *stream.Policy()
		if index.Has(p.Name) || s.Removed[p.Name] == Transfer {
			continue
		}
		if s.Removed[p.Name] == Discard {
			failure := t.giveUpAll(func(a *account) bool { return a.stream == stream }, Discarded)
			if err = cmp.Or(err, failure); failure == nil {
				continue
			}
		}
		if p.Topics = t.topicsHeld(stream); len(p.Topics) > 0 {
			t.log.Warn("a stream that is not configured holds messages; it keeps its policy until they are delivered", "stream", p.Name)
			draining = append(draining, p)
		}
	}
	if err = cmp.Or(err, t.rearrange(slices.Clone(s.Policies), draining)); err != nil {
		t.log.Error("changed the streams, but cannot drop the discarded messages", "err", err)
	}
}
