package spool_test

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const mixedBody = 60 << 10

// sendMixed stores a message of which so many bytes are random, and reports whether there was space.
func (s *sizedStore) sendMixed(random int) bool {
	body := make([]byte, mixedBody)
	binary.BigEndian.PutUint64(body, uint64(s.sent))
	_, _ = rand.NewChaCha8([32]byte(body)).Read(body[8:random])
	var b spool.Batch
	_, err := b.Add(s.queue(), &message.Message{Body: body})
	if err = errors.Join(err, s.Append(&b)); errors.Is(err, spool.ErrFull) {
		return false
	}
	s.must(errors.Join(err, s.FlushTo(s.t.Context(), b.End())))
	s.sent++
	if s.sent%8 == 0 {
		settle()
	}
	return true
}

func TestCompressionStretchesTheStore(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		disk, limit int64
		random      int   // bytes of a message
		noiseFirst  int64 // messages
		atLeast     int64 // bytes of bodies until the first rejection
	}{
		"four segments": {1 << 30, 8 * mib, mixedBody / 4, 0, 26 * mib},
		"small disk":    {20 * mib, 0, mixedBody / 4, 0, 50 * mib},
		"behind noise":  {1 << 30, 8 * mib, mixedBody / 4, 34, 20 * mib},
		"only noise":    {1 << 30, 8 * mib, mixedBody, 0, 7 * mib},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := newSizedStore(t, c.disk, c.disk)
				s.options.MaxBytes, s.options.CompressBacklog = c.limit, true
				s.restart()
				for s.sent < c.noiseFirst && s.sendMixed(mixedBody) {
					continue
				}
				var expected int64
				for s.sendMixed(c.random) {
					if s.sent == 40 {
						expected = s.Stats().BacklogCapacity
					}
				}
				stored, st := s.sent*mixedBody, s.Stats()
				t.Logf("stored %d bytes, expected %d", stored, expected)
				if stored < c.atLeast || s.disk.overdrawn.Load() || c.limit > 0 && st.Bytes > c.limit {
					t.Errorf("%d bytes of bodies take %d; the disk was overdrawn: %v", stored, st.Bytes, s.disk.overdrawn.Load())
				}
				if c.noiseFirst == 0 && (expected < stored*8/10 || expected > stored*12/10) {
					t.Errorf("expected space for %d bytes, and stored %d", expected, stored)
				}
				if c.random == mixedBody && st.CopiedBytes > 0 {
					t.Errorf("copied %d bytes of noise", st.CopiedBytes)
				}
				s.restart()
				s.wantMessages(0)
				s.cursor().Advance(s.sent)
				settle()
				s.stream(20, mixedBody)
				s.verify()
			})
		})
	}
}
