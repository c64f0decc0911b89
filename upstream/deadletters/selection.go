package deadletters

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// ErrNotFound says that no letter has an ID.
var ErrNotFound = errors.New("no such dead letter")

// A Selection chooses the letters that meet all that it says; the zero value chooses all.
type Selection struct {
	IDs      []int64 `json:"ids,omitempty"`
	Upstream string  `json:"upstream,omitempty"`
	Topic    string  `json:"topic,omitempty"`  // * stands for any run of characters
	Key      string  `json:"key,omitempty"`    // as Letter.Key shows it
	Reason   string  `json:"reason,omitempty"` // a part of it
	State    State   `json:"state,omitempty"`
}

func (c *Selection) matches(e *entry, state State) bool {
	topic, _ := path.Match(c.Topic, e.Topic)
	return (len(c.IDs) == 0 || slices.Contains(c.IDs, e.ID)) && (c.Upstream == "" || c.Upstream == e.Upstream) &&
		(c.Topic == "" || topic) && (c.Key == "" || c.Key == e.Key) && strings.Contains(e.Reason, c.Reason) &&
		(c.State == "" || c.State == state)
}

// choose returns the chosen letters, and how they are shown.
func (x *index) choose(c Selection) (chosen []*entry, shown []Letter, err error) {
	for _, id := range c.IDs {
		if x.find(id) == nil {
			return nil, nil, fmt.Errorf("%w: %d; 'sluice dlq list' shows what there is", ErrNotFound, id)
		}
	}
	shown = []Letter{}
	for e, state := range x.each {
		if c.matches(e, state) {
			l := e.Letter
			l.State = state
			chosen, shown = append(chosen, e), append(shown, l)
		}
	}
	return chosen, shown, nil
}

// List describes the chosen letters, oldest first. Like Replay and Drop it fails with
// ErrNotFound, and does nothing, when one of the IDs is unknown.
func (s *Store) List(c Selection) ([]Letter, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, shown, err := s.index.choose(c)
	return shown, err
}

// Show reads one letter.
func (s *Store) Show(id int64) (Contents, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	chosen, shown, err := s.index.choose(Selection{IDs: []int64{id}})
	if err != nil {
		return Contents{}, err
	}
	m, _, err := s.folder.read(chosen[0])
	return contentsOf(shown[0], &m), err
}

// Replay has the refused ones among the chosen letters sent again, each to the upstream
// that refused it, and then those that they block. It returns them as they were, once
// the order is durable; Run carries it out, for as long as it takes.
func (s *Store) Replay(c Selection) ([]Letter, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	c.State = Refused
	chosen, shown, err := s.index.choose(c)
	if err != nil {
		return nil, err
	}
	for _, e := range chosen {
		if _, _, err := s.folder.read(e); err != nil {
			return nil, fmt.Errorf("cannot replay dead letter %d: %w; restore its file, or run 'sluice dlq drop %[1]d'", e.ID, err)
		}
	}
	s.update(func() {
		for _, e := range chosen {
			e.replayed = true
		}
	})
	c.State = Replaying // bundles are on their way already, and the caller may want to wait for them too
	_, sending, _ := s.index.choose(c)
	shown = append(shown, slices.DeleteFunc(sending, func(l Letter) bool { return l.More == 0 })...)
	return shown, s.moveLocked(waiting, chosen...)
}

// Drop gives up the chosen letters, with gap records, and returns them. Those that they
// blocked are sent. A letter that is being sent at that moment may still arrive.
func (s *Store) Drop(ctx context.Context, c Selection) ([]Letter, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	chosen, shown, err := s.index.choose(c)
	if err != nil {
		return nil, err
	}
	return shown, s.giveUpLocked(ctx, chosen)
}

// Discard drops all letters of an upstream that is removed.
func (s *Store) Discard(ctx context.Context, upstream string) error {
	_, err := s.Drop(ctx, Selection{Upstream: upstream})
	return err
}

// Transfer hands the letters of an upstream that is removed to another, in their states.
// After an error or a power cut some are handed over; a second call does the rest.
func (s *Store) Transfer(from, to string) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	var moved []*entry
	defer s.wake()
	defer s.update(func() {
		for _, e := range moved {
			e.Upstream = to
		}
		s.index.rebuild(s.index.done)
	})
	for _, e := range s.index.letters {
		if e.Upstream != from {
			continue
		}
		h := e.header
		h.Upstream = to
		_, record, err := s.folder.read(e)
		if err == nil {
			err = s.folder.write(h, e.stage, record)
		}
		if err != nil {
			return fmt.Errorf("transfer dead letter %d to %s: %w", e.ID, to, err)
		}
		moved = append(moved, e)
	}
	return nil
}
