package configs

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A Stream is the policy of some topics. Zero values take the defaults of streams.Policy.
type Stream struct {
	// Stream name. Required. `default` covers all topics that match no other stream; `gaps` is reserved.
	Name string `koanf:"name"`
	// Topic names, in which `*` matches any characters.
	Topics []string `koanf:"topics"`
	// Durability that a message must reach before it is acknowledged. Defaults to `flushed`, or to `written` with
	// `flush: async` or a producer's `WAIT=false`.
	Ack string `koanf:"ack" oneof:"memory,written,flushed,upstream"`
	// How long `ack: upstream` waits.
	AckTimeout Duration `koanf:"ack_timeout"`
	// Size limit of retained messages, before compression. 0 means as many as the store holds.
	MaxBytes Size `koanf:"max_bytes"`
	// Limit on retained messages. 0 means no limit.
	MaxMessages int64 `koanf:"max_messages"`
	// The stream counts as full while it retains an older message. 0 means no limit.
	MaxAge Duration `koanf:"max_age"`
	// Age at which retained messages are dropped, regardless of `when_full`. 0 means never.
	TTL Duration `koanf:"ttl"`
	// What a full stream does with a new message.
	WhenFull string `koanf:"when_full" oneof:"reject,drop-oldest,block"`
	// How long a send waits with `when_full: block`.
	BlockFor Duration `koanf:"block_for"`
	// Local consumer groups for which messages are also retained.
	RetainFor []string `koanf:"retain_for"`
	// Higher priorities are forwarded first and dropped last.
	Priority int64 `koanf:"priority" range:"-1000,1000"`
	// Share of the bandwidth among streams of equal priority, up to 1000.
	Weight int64 `koanf:"weight"`
	// The order that forwarding preserves.
	Order string `koanf:"order" oneof:"queue,key,none,latest-wins"`
	// Property that holds a message's ordering key, or `body.PATH` for a field of a JSON body. The default is RocketMQ's sharding key.
	OrderingKey string `koanf:"ordering_key"`
	// Compression of forwarded messages. Empty means `zstd` to a Sluice broker or Kafka, and `none` otherwise.
	Compression string `koanf:"compression" oneof:"none,zstd,lz4"`
	// Whether a dead letter blocks later messages with its ordering key.
	Poison string `koanf:"poison" oneof:"skip,block-key"`
	// Forwards only the messages in which a field has changed.
	OnChange OnChange `koanf:"on_change"`
}

// OnChange names the fields whose changes a stream forwards.
type OnChange struct {
	// Fields of a JSON body, each as `PATH`, or as `PATH=THRESHOLD` if smaller changes do not count.
	Fields []string `koanf:"fields"`
	// Time after which a key's next message is forwarded even if it is unchanged. 0 means 15 minutes.
	Heartbeat Duration `koanf:"heartbeat"`
}

// RemovedStreams names streams that are not configured any more, by what becomes of their messages.
type RemovedStreams struct {
	// Streams that keep their old policy until they are empty.
	Drain []string `koanf:"drain"`
	// Streams whose messages move to the streams that now match their topics.
	Transfer []string `koanf:"transfer"`
	// Streams whose messages are dropped, with a gap record.
	Discard []string `koanf:"discard"`
}

func (s *Stream) policy() streams.Policy {
	ack, _ := protocol.ParseLevel(s.Ack) // the checker reports it
	p := streams.Policy{
		Name: s.Name, Topics: s.Topics, Ack: ack, AckTimeout: time.Duration(s.AckTimeout),
		MaxBytes: int64(s.MaxBytes), MaxMessages: s.MaxMessages, MaxAge: time.Duration(s.MaxAge), TTL: time.Duration(s.TTL),
		WhenFull: streams.Overflow(s.WhenFull), BlockFor: time.Duration(s.BlockFor), RetainFor: s.RetainFor,
		Priority: int(s.Priority), Weight: int(s.Weight), Order: streams.Order(s.Order), OrderingKey: s.OrderingKey,
		Compression: s.Compression, Poison: streams.Poison(s.Poison),
		OnChange: streams.OnChange{Fields: s.OnChange.Fields, Heartbeat: time.Duration(s.OnChange.Heartbeat)},
	}
	if path, isField := strings.CutPrefix(s.OrderingKey, bodyfield.Prefix); isField {
		p.OrderingKey, p.KeyField = "", bodyfield.Path(cmp.Or(path, s.OrderingKey)) // an empty path is invalid, not absent
	}
	return p
}

// StreamSettings returns the streams as the sidecar takes them.
func (s *Sidecar) StreamSettings() streams.Settings {
	settings := streams.Settings{Removed: map[string]streams.Disposal{}}
	for i := range s.Streams {
		settings.Policies = append(settings.Policies, s.Streams[i].policy())
	}
	r := &s.RemovedStreams
	for how, names := range map[streams.Disposal][]string{streams.Drain: r.Drain, streams.Transfer: r.Transfer, streams.Discard: r.Discard} {
		for _, name := range names {
			settings.Removed[name] = how
		}
	}
	return settings
}

func (k *checker) streams(s *Sidecar) {
	settings := s.StreamSettings()
	wrong, err := settings.CheckPolicies()
	for i := range s.Streams {
		key := fmt.Sprintf("sidecar.streams[%d]", i)
		k.stream(key, &s.Streams[i], s)
		if i == wrong {
			k.failf(key, "%s", err)
			return
		}
	}
	if err := settings.Check(); err != nil {
		k.failf("sidecar.removed_streams", "%s", err)
	}
	if r := &s.RemovedStreams; len(r.Drain)+len(r.Transfer)+len(r.Discard) != len(settings.Removed) {
		k.failf("sidecar.removed_streams", "a stream is named twice")
	}
}

func (k *checker) stream(key string, s *Stream, sidecar *Sidecar) {
	if _, err := protocol.ParseLevel(s.Ack); err != nil {
		k.failf(key+".ack", "%s", err)
	}
	for _, pattern := range s.Topics {
		if err := checkPattern(pattern); err != nil {
			k.failf(key+".topics", "%s", err)
		}
	}
	if store := sidecar.Store; store.MaxBytes != 0 && s.MaxBytes > store.MaxBytes && !sidecar.CompressBacklog {
		k.clash(key+".max_bytes", "sidecar.store.max_bytes", "%s has no effect in a store of %s", s.MaxBytes, store.MaxBytes)
	}
	if s.Weight > 1000 {
		k.failf(key+".weight", "want 1 to 1000, have %d", s.Weight)
	}
}
