package streams

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// Names of the streams that are always there.
const (
	// DefaultStream has the topics that no other has. A Policy of this name changes it.
	DefaultStream = "default"
	// GapStream has GapTopic and nothing else.
	GapStream = "gaps"
)

// defaultWait is below the three seconds after which RocketMQ's clients give a send up.
const defaultWait = 2 * time.Second

// Overflow is what a full stream does with another message.
type Overflow string

// The ways to overflow.
const (
	Reject     Overflow = "reject"      // refuse it
	DropOldest Overflow = "drop-oldest" // take it, and give up the oldest
	Block      Overflow = "block"       // let it wait for room, then refuse it
)

// Order is what lanes keep in order.
type Order string

// The orders.
const (
	OrderQueue Order = "queue"       // all messages of a queue
	OrderKey   Order = "key"         // messages with the same ordering key
	OrderNone  Order = "none"        // nothing
	LatestWins Order = "latest-wins" // a message may take the place of older ones with its key
)

// Poison is what follows a message that an upstream refuses for good.
type Poison string

// The ways to go on.
const (
	Skip     Poison = "skip"      // all others are forwarded
	BlockKey Poison = "block-key" // those with its ordering key wait for an operator
)

// A Policy describes a stream. Zero values take the defaults.
type Policy struct {
	Name   string   `json:"name"`
	Topics []string `json:"topics,omitempty"` // shell patterns, as of path.Match

	// Ack is what an answer waits for. Zero is flushed, or written where the spool flushes
	// asynchronously or the producer asks not to wait.
	Ack        protocol.Level `json:"ack,omitempty"`
	AckTimeout time.Duration  `json:"ack_timeout,omitempty"` // of level upstream; 2 s

	MaxBytes    int64         `json:"max_bytes,omitempty"`    // of held records, before compression; what the store holds
	MaxMessages int64         `json:"max_messages,omitempty"` // held; no limit
	MaxAge      time.Duration `json:"max_age,omitempty"`      // full while it holds an older message; no limit
	TTL         time.Duration `json:"ttl,omitempty"`          // older messages are given up, whatever WhenFull says; never
	WhenFull    Overflow      `json:"when_full,omitempty"`    // Reject
	BlockFor    time.Duration `json:"block_for,omitempty"`    // 2 s
	RetainFor   []string      `json:"retain_for,omitempty"`   // local groups that messages are held for

	Priority    int    `json:"priority,omitempty"`     // higher ones are forwarded first, and given up last
	Weight      int    `json:"weight,omitempty"`       // share among those of one priority; 1
	Order       Order  `json:"order,omitempty"`        // OrderQueue
	OrderingKey string `json:"ordering_key,omitempty"` // a property; the sharding key
	Compression string `json:"compression,omitempty"`  // "none", "zstd" or "lz4"; "" is none
	Poison      Poison `json:"poison,omitempty"`       // Skip

	// KeyField is the field of the body that is the ordering key. Inputs copy it into the sharding key where they may.
	KeyField bodyfield.Path `json:"key_field,omitempty"`
	OnChange OnChange       `json:"on_change,omitzero"`

	wholeStore bool // WithDefaults has found MaxBytes to be no less than the store's
}

// Unlimited reports whether a policy with its defaults neither gives up nor rejects a message while the store has space.
func (p *Policy) Unlimited() bool {
	return p.wholeStore && p.MaxMessages == 0 && p.MaxAge == 0 && p.TTL == 0 && p.WhenFull != DropOldest && p.Order != LatestWins
}

// WithDefaults returns p with the defaults filled in, for a store of so many bytes.
func (p Policy) WithDefaults(storeBytes int64) Policy {
	p.AckTimeout = cmp.Or(p.AckTimeout, defaultWait)
	p.MaxBytes = cmp.Or(p.MaxBytes, storeBytes)
	p.wholeStore = p.MaxBytes >= storeBytes
	p.WhenFull = cmp.Or(p.WhenFull, Reject)
	p.BlockFor = cmp.Or(p.BlockFor, defaultWait)
	p.Weight = cmp.Or(p.Weight, 1)
	p.Order = cmp.Or(p.Order, OrderQueue)
	p.OrderingKey = cmp.Or(p.OrderingKey, message.PropertyShardingKey)
	p.Poison = cmp.Or(p.Poison, Skip)
	return p
}

// groupsOf returns the groups that the messages of one of its topics are held for.
// The retry topics of pop consumers, whose names also have the topic, and dead-letter topics are retained for no group.
func (p *Policy) groupsOf(topic string) []string {
	if !isLocal(topic) {
		return p.RetainFor
	}
	if group, ok := strings.CutPrefix(topic, message.RetryPrefix); ok && slices.Contains(p.RetainFor, group) {
		return []string{group}
	}
	return nil
}

func (p *Policy) check() error {
	switch {
	case message.ValidateTopic(p.Name) != nil:
		return errors.New("name: want letters, digits, - and _")
	case p.Name == GapStream:
		return errors.New("name: it is that of the gap records; choose another")
	case p.Name == DefaultStream && len(p.Topics) > 0:
		return errors.New("topics: it has all topics that no other stream has; leave the key out")
	case p.Name != DefaultStream && len(p.Topics) == 0:
		return errors.New("topics: want at least one pattern")
	case min(p.MaxBytes, p.MaxMessages, int64(p.Weight)) < 0, min(p.MaxAge, p.TTL, p.BlockFor, p.AckTimeout) < 0:
		return errors.New("limits, times and weight must not be negative")
	case p.BlockFor != 0 && p.WhenFull != Block:
		return errors.New("block_for has no effect without when_full: block")
	case p.AckTimeout != 0 && p.Ack != protocol.LevelUpstream:
		return errors.New("ack_timeout has no effect without ack: upstream")
	case p.TTL > 0 && p.MaxAge >= p.TTL:
		return errors.New("max_age has no effect unless it is shorter than ttl")
	case p.TTL > 0 && p.MaxAge > 0 && p.WhenFull == DropOldest:
		return errors.New("ttl has no effect where max_age drops the oldest before")
	}
	for _, pattern := range p.Topics {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			return fmt.Errorf("topics: %q is no pattern: want one such as plant-*", pattern)
		}
	}
	for _, group := range p.RetainFor {
		if err := message.ValidateGroup(group); err != nil {
			return fmt.Errorf("retain_for: %w", err)
		}
	}
	return cmp.Or(
		p.checkKeyField(),
		p.checkOnChange(),
		oneOf("when_full", p.WhenFull, Reject, DropOldest, Block),
		oneOf("order", p.Order, OrderQueue, OrderKey, OrderNone, LatestWins),
		oneOf("compression", p.Compression, "none", "zstd", "lz4"),
		oneOf("poison", p.Poison, Skip, BlockKey))
}

func (p *Policy) checkKeyField() error {
	if p.KeyField == "" {
		return nil
	}
	if _, err := bodyfield.ParsePath(string(p.KeyField)); err != nil {
		return fmt.Errorf("ordering_key: %w", err)
	}
	return nil
}

// HasOwnKey reports whether a policy with its defaults names an ordering key.
func (p *Policy) HasOwnKey() bool {
	return p.KeyField != "" || p.OrderingKey != message.PropertyShardingKey
}

func oneOf[T ~string](key string, value T, allowed ...T) error {
	if value == "" || slices.Contains(allowed, value) {
		return nil
	}
	return fmt.Errorf("%s: %q is not known: want one of %v", key, value, allowed)
}
