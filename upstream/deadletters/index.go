package deadletters

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
)

// A stage is the suffix of a letter's file.
type stage string

const (
	unannounced stage = "new"     // refused, and a notice of it is still to be published
	parked      stage = "refused" // refused
	waiting     stage = "waiting" // is sent when nothing before it in its line is refused
	deferred    stage = "delayed" // becomes waiting at its due time
	bundled     stage = "bundle"  // a bundle whose messages are to be sent
	folded      stage = "folded"  // a bundle of refused messages
	done        stage = "done"    // delivered or dropped; remembered while a crash could bring it again
	damaged     stage = "damaged" // unreadable; left for a person to look at
)

// An entry is what is in memory of a letter.
type entry struct {
	header
	stage stage
	retry retry
	// replayed marks a bundle that an operator has replayed since the start, and the letters that are unpacked from it.
	replayed bool
}

// sendable reports whether the letter is part of a flight if nothing before it in its line is refused.
func (e *entry) sendable() bool { return e.stage == waiting || e.retry != notRetried }

// goes reports whether a letter in a state is free to be sent.
func (e *entry) goes(state State) bool { return e.sendable() && state != Held }

func (e *entry) refused() bool {
	return e.stage == unannounced || e.stage == parked || e.stage == folded
}

// A route is a topic on its way to an upstream.
type route struct{ upstream, topic string }

// A queue is one of the local queues of a route.
type queue struct {
	route
	id int32
}

// An origin tells the messages of a route apart. Offsets alone do not: they begin
// anew when a topic is deleted.
type origin struct {
	queue        int32
	offset, born int64
	bodyCRC      uint32
}

// A lineID names the messages of a route that must stay in order.
type lineID struct {
	queue int32
	key   string
}

func (h *header) route() route   { return route{h.Upstream, h.Topic} }
func (h *header) queue() queue   { return queue{h.route(), h.Queue} }
func (h *header) origin() origin { return origin{h.Queue, h.Offset, h.Born, h.BodyCRC} }
func (h *header) line() lineID   { return lineID{h.Queue, h.Line} }

// A shelf has the letters of one route.
type shelf struct {
	known map[origin]*entry   // those that are done too
	lines map[lineID][]*entry // oldest first, never empty
}

// An index finds letters. It does no input or output.
type index struct {
	letters []*entry // by ID, without those that are done
	done    []*entry
	shelves map[route]shelf
	bytes   int64 // of letters

	leftovers     int
	leftoverBytes int64
}

// count adds a letter to the totals, or with a sign of -1 removes it.
func (x *index) count(e *entry, sign int) {
	x.bytes += int64(sign) * e.Bytes
	if e.Leftover {
		x.leftovers, x.leftoverBytes = x.leftovers+sign, x.leftoverBytes+int64(sign)*e.Bytes
	}
}

// replace gives a letter that is not done another header.
func (x *index) replace(e *entry, h header) {
	x.count(e, -1)
	e.header = h
	x.count(e, 1)
}

func (x *index) add(e *entry) {
	sh, ok := x.shelves[e.route()]
	if !ok {
		sh = shelf{map[origin]*entry{}, map[lineID][]*entry{}}
		x.shelves[e.route()] = sh
	}
	if e.stage != bundled && e.stage != folded {
		sh.known[e.origin()] = e
	}
	if e.stage == done {
		x.done = append(x.done, e)
		return
	}
	x.letters = append(x.letters, e)
	x.count(e, 1)
	if e.Line != "" {
		sh.lines[e.line()] = append(sh.lines[e.line()], e)
	}
}

// finish takes a letter out of the lists; its origin stays known.
func (x *index) finish(e *entry) {
	same := func(other *entry) bool { return other == e }
	x.letters, x.done = slices.DeleteFunc(x.letters, same), append(x.done, e)
	x.count(e, -1)
	lines := x.shelves[e.route()].lines
	if rest := slices.DeleteFunc(lines[e.line()], same); len(rest) > 0 {
		lines[e.line()] = rest
	} else {
		delete(lines, e.line())
	}
}

// rebuild makes the index anew, of those that are done only with the given ones.
func (x *index) rebuild(remembered []*entry) {
	all := slices.Concat(remembered, x.letters)
	*x = index{shelves: map[route]shelf{}}
	for _, e := range all {
		x.add(e)
	}
}

func (x *index) find(id int64) *entry {
	i, ok := slices.BinarySearchFunc(x.letters, id, func(e *entry, id int64) int { return cmp.Compare(e.ID, id) })
	if !ok {
		return nil
	}
	return x.letters[i]
}

// each passes all letters with their states, oldest first.
func (x *index) each(yield func(*entry, State) bool) {
	type place struct {
		route
		lineID
	}
	blocked := map[place]bool{}
	for _, e := range x.letters {
		state, at := Replaying, place{e.route(), e.line()}
		if e.refused() {
			state, blocked[at] = Refused, e.Line != ""
		} else if e.stage == deferred {
			state = Delayed
		} else if blocked[at] {
			state = Held
		}
		if !yield(e, state) {
			return
		}
	}
}

// A verdict is what becomes of a message that a lane is about to send.
type verdict int

const (
	free     verdict = iota // nothing is in its way
	taken                   // it is, or was, a letter
	blocked                 // a refused letter with its key is before it
	draining                // letters with its key are being sent
)

func (x *index) judge(upstream string, m *message.Message, key []byte) verdict {
	sh := x.shelves[route{upstream, m.Topic}]
	if sh.known[origin{m.QueueID, m.QueueOffset, m.BornTimestamp, m.BodyCRC}] != nil {
		return taken
	}
	if len(sh.lines) == 0 {
		return free
	}
	line := sh.lines[lineID{m.QueueID, digest(key)}]
	if len(line) == 0 {
		return free
	}
	// After a crash a lane reads again what it had sent before the key was blocked.
	if last := line[len(line)-1]; m.QueueOffset < last.Offset && m.StoreTimestamp <= last.Stored {
		return free
	}
	if slices.ContainsFunc(line, (*entry).refused) {
		return blocked
	}
	return draining
}
