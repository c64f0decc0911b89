// Package filter decides which messages of a topic a consumer gets: by their tags, or
// by an SQL92 expression over their properties.
//
//	expression ─Parse─▶ Program ─Match(properties)─▶ TRUE, or anything else
//
// A Program gives the same answer as Apache's broker for every message, down to how a
// text becomes a number (testdata/expressions.json has what its filter says). It reads
// the properties as they lie in the log.
//
// That includes its surprises: a > 10 does not match a = 3000000000, which is not a 32-bit number, and NOT a = 1
// means (NOT a) = 1.
package filter

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	// maxMemory bounds what all compiled expressions take that consumers use, in bytes.
	maxMemory = 64 << 20
	// entrySize is what an expression takes beside what it is compiled to.
	entrySize = 512
	// collectPause is between two collections for the sake of new expressions.
	collectPause = 10 * time.Second
)

// Filters makes the filters of a broker's consumers, for pulling as for popping. Those
// with the same expression share one, which is known as long as somebody uses it, and until
// the next garbage collection. It is safe for concurrent use.
type Filters struct {
	sql    bool
	memory atomic.Int64 // of compiled expressions that are in use

	mu        sync.RWMutex
	known     map[expression]weak.Pointer[compiled]
	collected time.Time
}

// compiled is what an expression was made to.
type compiled struct{ spool.Filter }

type expression struct{ kind, text string }

// New returns Filters. Without sql, only tags filter.
func New(sql bool) *Filters {
	return &Filters{sql: sql, known: map[expression]weak.Pointer[compiled]{}}
}

// For returns what lets pass what an expression asks for of a topic; nil wants all. A
// kind is protocol.ExpressionTag, which is also meant by none, or ExpressionSQL92. What
// a group failed to consume is its own, so nothing filters retry topics. The error is a
// *protocol.Error.
func (f *Filters) For(topic string, kind, text []byte) (spool.Filter, error) {
	tags := len(kind) == 0 || string(kind) == protocol.ExpressionTag
	if strings.HasPrefix(topic, message.RetryPrefix) || tags && (len(text) == 0 || string(text) == "*") {
		return nil, nil
	}
	f.mu.RLock()
	known := f.known[expression{string(kind), string(text)}]
	f.mu.RUnlock()
	if filter := known.Value(); filter != nil {
		return filter, nil
	}
	return f.make(expression{string(kind), string(text)})
}

func (f *Filters) make(e expression) (spool.Filter, error) {
	if f.memory.Load() > maxMemory {
		f.collect()
		return nil, protocol.Busy("consumers filter by expressions of %d bytes, as many as may; try again when others have gone", maxMemory)
	}
	var filter *compiled
	var size int
	if e.kind == "" || e.kind == protocol.ExpressionTag {
		wanted, err := parseTags(e.text)
		if wanted == nil {
			return nil, err
		}
		filter, size = &compiled{wanted}, len(e.text)+32*len(wanted.hashes)
	} else {
		p, err := f.compile(e)
		if err != nil {
			return nil, err
		}
		filter, size = &compiled{p}, p.size(len(e.text))
	}
	f.keep(e, filter, int64(size+entrySize))
	return filter, nil
}

// keep remembers a filter, and counts its size, for as long as anybody uses it.
func (f *Filters) keep(e expression, filter *compiled, size int64) {
	f.memory.Add(size)
	f.mu.Lock()
	f.known[e] = weak.Make(filter)
	f.mu.Unlock()
	runtime.AddCleanup(filter, func(e expression) {
		f.memory.Add(-size)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.known[e].Value() == nil { // else it was made again
			delete(f.known, e)
		}
	}, e)
}

// collect finds out which expressions are still in use. On an idle broker nothing else
// would for minutes.
func (f *Filters) collect() {
	f.mu.Lock()
	due := time.Since(f.collected) > collectPause
	if due {
		f.collected = time.Now()
	}
	f.mu.Unlock()
	if due {
		runtime.GC()
	}
}

// Check says whether consumers may filter by an expression; the error is a
// *protocol.Error.
func (f *Filters) Check(kind, text string) error {
	if kind == "" || kind == protocol.ExpressionTag {
		return nil
	}
	_, err := f.compile(expression{kind, text})
	return err
}

func (f *Filters) compile(e expression) (*Program, error) {
	if !f.sql || e.kind != protocol.ExpressionSQL92 {
		return nil, protocol.Errorf(protocol.SystemError, "The broker does not support consumer to filter message by %s", e.kind)
	}
	p, err := Parse(e.text)
	if err != nil {
		return nil, protocol.Errorf(protocol.SubscriptionParseFailed, "%v", err)
	}
	return p, nil
}

// tags wants messages whose tag has one of some hashes. The client compares the text
// once more.
type tags struct{ hashes map[int64]struct{} }

// parseTags makes a filter of "a || b"; nil wants all.
func parseTags(expression string) (*tags, error) {
	if len(expression) > maxText {
		return nil, protocol.Errorf(protocol.SubscriptionParseFailed, "tags of %d bytes, at most %d are allowed", len(expression), maxText)
	}
	wanted := &tags{map[int64]struct{}{}}
	for tag := range strings.SplitSeq(expression, "||") {
		if tag = strings.TrimSpace(tag); tag == "*" {
			return nil, nil
		} else if tag != "" {
			wanted.hashes[message.TagHash([]byte(tag))] = struct{}{}
		}
	}
	if len(wanted.hashes) == 0 {
		return nil, nil
	}
	return wanted, nil
}

// MatchTags implements spool.Filter.
func (t *tags) MatchTags(code int64) bool { _, ok := t.hashes[code]; return ok }

// MatchProperties implements spool.Filter: the tags have decided.
func (*tags) MatchProperties([]byte) bool { return true }

// MatchTags implements spool.Filter: a queue does not know what an expression looks at.
func (*Program) MatchTags(int64) bool { return true }

// MatchProperties implements spool.Filter.
func (p *Program) MatchProperties(properties []byte) bool { return p.Match(properties) }
