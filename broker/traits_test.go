package broker

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// The log indexes a message by the keys from its first scan, so staging must not change them afterwards.
func TestStoredKeysAreThoseOfTheRecord(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.Deduplicate = true })
		rng := rand.New(rand.NewPCG(1, 2))
		pairs := []string{
			"UNIQ_KEY\x01u1", "UNIQ_KEY\x01u2", "UNIQ_KEY\x01", "KEYS\x01a b", "KEYS\x01c\x01d", "TAGS\x01x", "TAGS\x01y", "TAGS", "WAIT\x01false",
			"CLUSTER\x01c", "DELAY\x011", "TRAN_MSG\x01true", "__transactionId__\x01u1", "TIMER_DELAY_SEC\x019", "PGROUP\x01p", "other\x01TAGS",
		}
		given := 0
		for range 3000 {
			var props []byte
			for range rng.IntN(6) {
				props = append(terminate(props), pairs[rng.IntN(len(pairs))]...)
			}
			s, o := e.broker.produce.borrow(0), stageOptions{kind: messageKind(rng.IntN(int(releasedMessage) + 1))}
			s.message = message.Message{Topic: "t", Body: []byte("x"), Properties: props}
			_, err := s.request("t", func() error { return s.stage(&o) })
			if keys := s.traits.storedKeys(&o); err == nil && keys != nil {
				if stored := new(traits).scan(0, s.message.Properties); stored.twoKeys || !reflect.DeepEqual(stored.keys, *keys) {
					t.Fatalf("%q is stored as %q, but indexed by %q", props, s.message.Properties, *keys)
				}
				given++
			}
			s.recycle()
		}
		if given < 200 {
			t.Errorf("only %d messages had their keys passed on", given)
		}
	})
}
