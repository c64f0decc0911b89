// Package ingest is the corridor behind all doors of a sidecar. A door speaks its protocol and
// hands over messages; who may send, how fast, and into which queue is decided here.
//
//	door ─▶ Door.Put: peer ─▶ password ─▶ rights ─▶ form ─▶ rate ─▶ queue by key ─▶ engine
//	door ◀─ Path.Follow ◀─ spool
//
// The RocketMQ door is the engine's own. Its requests pass Door.Guard.
package ingest

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// An Engine stores messages and keeps the tables about them; *broker.Broker is one.
type Engine interface {
	Put(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message) ([]broker.PutResult, error)
	Topics() *topics.Table
	Groups() *groups.Table
	Offsets() *offsets.Table
}

// Options configure a Path.
type Options struct {
	Engine Engine
	Spool  *spool.Spool    // the engine's
	Access *access.Control // nil: only the doors' own settings decide
	// Store, if not nil, selects the queues of checked messages and stores them on a client's behalf. marks is empty, or
	// has one for each message. A Path with Store needs no Engine and no Spool, but its own methods then cannot read.
	Store func(ctx context.Context, c Client, topic string, messages []message.Message, marks []landing.Mark) ([]Stored, error)
	// Queues says among how many queues the keys of a topic are spread, and makes the topic if
	// need be. Nil: one.
	Queues func(topic string) int
	// AssignQueues sets ids[i] to the queue of keys[i], after Queues has made the topic. Nil: the
	// key's hash modulo Queues.
	AssignQueues func(topic string, keys [][]byte, ids []int32)
	// OnRead (may be nil) is called, possibly for every message, when a client reads a topic.
	OnRead func(topic string)
	// OrderingKey names the property that is the key of a topic's messages. Nil or "": the
	// sharding key. If it returns a field, that is copied from the body into the sharding key.
	OrderingKey func(topic string) (property string, field bodyfield.Path)
	// Screen checks the messages that another sidecar forwards. Nil: the function Screen.
	Screen broker.Screen
	// Reply (may be nil) passes a reply to the upstream that its request came from; see Door.Reply.
	Reply func(ctx context.Context, token string, reply *message.Message) error
	// Visible selects the records that local consumers get. Nil: all.
	Visible spool.Filter
	// Gaps (may be nil) receives the skips of all inputs.
	Gaps Gaps
	// Epoch names this life of the spool, in which an offset means one message.
	Epoch    string
	Settings Settings
	Logger   *slog.Logger // may be nil
}

// suspended returns the error for a request that would wait for missing replicas, or nil. Creating a
// topic or a group waits for them, and so does moving a key.
func (o *Options) suspended() error {
	if o.Spool == nil {
		return nil
	}
	if err := o.Spool.Suspended(); err != nil {
		return Unavailable(err)
	}
	return nil
}

// unavailable is suspended, and also returns an error once a master has stopped committing.
func (o *Options) unavailable() error {
	if o.Spool != nil {
		if err := o.Spool.Writable(); errors.Is(err, spool.ErrClosed) {
			return Unavailable(err)
		}
	}
	return o.suspended()
}

// Settings are those of the doors, by name. A door that has none is open and unlimited.
type Settings map[string]DoorSettings

// A Path leads from all doors to the engine. It runs nothing, and its methods are safe for
// concurrent use.
type Path struct {
	o          Options
	epoch      string     // as positions have it
	committing sync.Mutex // between the look at an offset and its change

	mu       sync.Mutex
	settings Settings
	doors    map[string]*Door
}

// New makes a Path without doors. It fails on settings that Check refuses.
func New(o Options) (*Path, error) {
	p := &Path{o: o, settings: o.Settings, doors: map[string]*Door{}}
	p.epoch = fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(o.Epoch)))
	if err := p.Check(o.Settings); err != nil {
		return nil, err
	}
	return p, nil
}

// Door returns the door of a name, which is made when it is first asked for.
func (p *Path) Door(name string) *Door {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.doors[name]
	if d == nil {
		d = &Door{name: name, o: &p.o, rejections: new(rejections)}
		d.apply(p.settings[name])
		p.doors[name] = d
	}
	return d
}

// Check says what is wrong with settings, and changes nothing.
func (p *Path) Check(s Settings) error {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		door := s[name]
		if err := door.check(); err != nil {
			return fmt.Errorf("input %s: %w", name, err)
		}
	}
	return nil
}

// Apply puts checked settings into force, for open connections too.
func (p *Path) Apply(s Settings) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settings = s
	for name, d := range p.doors {
		d.apply(s[name])
	}
}

// A DoorStatus counts what has come to a door since the start.
type DoorStatus struct {
	Name     string `json:"name"`
	Messages int64  `json:"messages"` // that were let through to the engine
	Bytes    int64  `json:"bytes"`    // of their bodies
	Limited  int64  `json:"limited"`  // messages that a rate limit turned away
	Denied   int64  `json:"denied"`   // requests without the credentials or the right
	Rejected int64  `json:"rejected"` // attempts of producers that would be rejected again; see Door.Record

	Figures *Figures `json:"figures,omitempty"` // nil unless the door shows any

	producers *health.List // a pointer, so that the type stays comparable
}

// Status lists the doors by name.
func (p *Path) Status() []DoorStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := make([]DoorStatus, 0, len(p.doors))
	for _, name := range slices.Sorted(maps.Keys(p.doors)) {
		d := p.doors[name]
		list = append(list, DoorStatus{
			name, d.messages.Load(), d.bytes.Load(), d.limited.Load(), d.denied.Load(), d.rejections.total.Load(), d.shown(), d.rejectedProducers(),
		})
	}
	return list
}
