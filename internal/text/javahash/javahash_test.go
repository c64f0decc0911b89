package javahash

import (
	"math/rand/v2"
	"testing"
	"unicode/utf16"
)

func TestKnownHashes(t *testing.T) {
	for text, want := range map[string]int32{"": 0, "hello": 99162322, "polygenelubricants": -1 << 31} {
		if got := Append(0, []byte(text)); got != want {
			t.Errorf("%q has the hash %d, want %d", text, got, want)
		}
	}
}

func TestAppendAgreesWithTheDefinition(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		var text string
		for range rng.IntN(40) {
			if rng.IntN(30) == 0 {
				text += []string{"é", "消", "🎉", "\xff", "\xe6"}[rng.IntN(5)]
			} else {
				text += string(rune(min(rng.IntN(160), 0x7F)))
			}
		}
		prefix := int32(rng.Uint32())
		want := prefix
		for _, unit := range utf16.Encode([]rune(text)) {
			want = 31*want + int32(unit)
		}
		if got := Append(prefix, []byte(text)); got != want {
			t.Fatalf("%q after %d has the hash %d, want %d", text, prefix, got, want)
		}
	}
}
