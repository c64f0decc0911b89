// Package rescue finds the undelivered messages of a stopped sidecar for 'sluice spool export --from-cursor'.
//
// The export gets dead letters first, because they are older than the backlog of their keys, then the backlog, and
// last the timer's messages. All become ordinary messages of their topics. Whatever else is undelivered is counted.
package rescue

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/archive"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// A Rescue is an archive.Supplement. Its exported fields are complete after the export.
type Rescue struct {
	Carried undelivered.Summary // in the export, besides the backlog
	Left    undelivered.Summary // not in the export
	Damaged []string            // describes what cannot be read outside the log

	store        *offline.Store
	selection    archive.Selection
	upstreams    []string // whose messages are exported
	readers      readers
	letters      map[place]bool // exported ones; after a crash the backlog may still have them
	timer        *delay.Scan
	transactions transaction.Scan
}

// A place identifies a stored message.
type place struct {
	topic        string
	queue        int32
	offset, born int64
}

// New returns the Rescue for the cursors of a selection. It returns nil unless they are a sidecar's upstreams.
func New(s *offline.Store, selection archive.Selection) (*Rescue, error) {
	names := selection.Cursors()
	if len(names) == 0 || !isSidecar(s.Dir()) {
		return nil, nil
	}
	r := &Rescue{store: s, upstreams: names, letters: map[place]bool{}}
	var err error
	if r.readers, err = loadReaders(s); err != nil || slices.ContainsFunc(names, r.unknown) {
		return nil, err
	}
	r.timer, err = delay.NewScan(s.Dir())
	return r, err
}

// unknown reports whether a name cannot be an upstream's. An upstream gets its first cursor with its first
// message, so a store with only delayed messages knows no names.
func (r *Rescue) unknown(name string) bool {
	all := r.readers.of(streams.GapTopic)
	known := len(all) == 0 && isUpstream(name) || slices.Contains(all, name)
	if !known {
		_, _ = deadletters.ReadLetters(r.lettersDir(), func(l deadletters.Letter, _ *message.Message) error { // Begin reports errors
			known = known || l.Upstream == name
			return nil
		})
	}
	return !known
}

func (r *Rescue) lettersDir() string { return filepath.Join(r.store.Dir(), "dead-letters") }

func isSidecar(dir string) bool {
	return slices.ContainsFunc([]string{"edge.json", "streams.json", "dead-letters"}, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	})
}

func (r *Rescue) exports(upstream string) bool { return slices.Contains(r.upstreams, upstream) }

func (r *Rescue) matches(m *message.Message) bool {
	return r.selection.Matches(m.Topic, m.QueueID, m.StoreTimestamp)
}

var letterKinds = map[deadletters.State]undelivered.Kind{
	deadletters.Refused: undelivered.DeadLetter, deadletters.Held: undelivered.Blocked,
	deadletters.Replaying: undelivered.Replaying, deadletters.Delayed: undelivered.Delayed,
}

// Begin exports the dead letters.
func (r *Rescue) Begin(selection archive.Selection, add func(*message.Message) error) error {
	r.selection = selection
	damaged, err := deadletters.ReadLetters(r.lettersDir(), func(l deadletters.Letter, m *message.Message) error {
		at := place{l.Topic, m.QueueID, m.QueueOffset, m.BornTimestamp}
		switch {
		case !r.matches(m):
		case !r.exports(l.Upstream):
			r.Left.Add(letterKinds[l.State], l.Upstream, 1)
		case !r.letters[at]:
			r.letters[at] = true
			r.Carried.Add(letterKinds[l.State], l.Upstream, 1)
			return add(m)
		}
		return nil
	})
	if damaged > 0 {
		r.Damaged = append(r.Damaged, "files of dead letters: "+strconv.Itoa(damaged))
	}
	return err
}

// Record decides about a record of the log.
func (r *Rescue) Record(v *message.View, selected bool) bool {
	r.timer.Add(v)
	r.transactions.Add(v)
	topic := string(v.Topic())
	if _, local := message.Property(v.Properties(), lanes.PropertyLocal); local || !lanes.Forwarded(topic) ||
		!r.selection.Matches(topic, v.QueueID(), v.StoreTimestamp()) {
		return selected
	}
	if r.letters[place{topic, v.QueueID(), v.QueueOffset(), v.BornTimestamp()}] {
		return false
	}
	waiting := r.readers.waitingFor(topic, v.QueueID(), v.QueueOffset())
	if selected || slices.ContainsFunc(waiting, r.exports) {
		return true
	}
	for _, name := range waiting {
		r.Left.Add(undelivered.Backlog, name, 1)
	}
	if r.readers.unrouted(topic) && !staysLocal(v.Properties()) {
		r.Left.Add(undelivered.Unrouted, "", 1)
	}
	return false
}

// staysLocal reports whether a message is a downlink's or the notice of a dead letter.
func staysLocal(properties []byte) bool {
	_, downlink := message.Property(properties, origin.PropertyFrom)
	_, notice := message.Property(properties, deadletters.PropertyNotice)
	return downlink || notice
}

// End exports the timer's messages, and counts open transactions and unpublished gap records.
func (r *Rescue) End(add func(*message.Message) error) error {
	for m := range r.transactions.Open() { // only their producers can decide them, at the broker that has them
		if r.matches(&m) && lanes.Forwarded(m.Topic) {
			r.Left.Add(undelivered.Transaction, "", 1)
		}
	}
	r.countGaps()
	return r.timer.Each(r.store.Record, func(m *message.Message) error {
		if !r.matches(m) || !lanes.Forwarded(m.Topic) {
			return nil
		}
		waiting := r.readers.of(m.Topic)
		if len(waiting) == 0 || slices.ContainsFunc(waiting, r.exports) { // a topic has no cursor before a message is due
			r.Carried.Add(undelivered.Delayed, "", 1)
			return add(m)
		}
		for _, name := range waiting {
			r.Left.Add(undelivered.Delayed, name, 1)
		}
		return nil
	})
}

func (r *Rescue) countGaps() {
	if _, err := os.Stat(filepath.Join(r.store.Dir(), "streams.json")); err != nil || r.selection.Topic != "" {
		return
	}
	ledger, err := streams.ReadGaps(r.store.Dir())
	if err != nil {
		r.Damaged = append(r.Damaged, "the gap records: "+err.Error())
	}
	for _, g := range ledger.Gaps {
		if g.Number == 0 && g.Cause != streams.Superseded || g.Number > ledger.Published {
			r.Left.Add(undelivered.GapRecord, "", 1)
		}
	}
}
