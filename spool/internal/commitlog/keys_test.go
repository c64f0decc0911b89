package commitlog

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
)

// Queries hash the whole text of a key, so both ways of scanning must give that hash.
func TestKeyHashesAreThoseOfQueries(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	text := func() string {
		return pick("", "", "a", "é", "\xe6", "polygenelubricants") + pick("", "", " ", " k2  🎉", "0123456789ABCDEF")
	}
	var scanned, given KeyScanner
	for range 5000 {
		topic, unique, keys, tags := pick("T", "Bé", "\xe6", strings.Repeat("x", 255)), text(), text(), text()
		var want []int32
		for _, key := range append([]string{unique}, strings.Split(keys, " ")...) {
			if key != "" {
				want = append(want, index.Hash(index.AppendKey(nil, topic, []byte(key))))
			}
		}
		if tags != "" {
			want = append(want, index.Hash(index.AppendTag(nil, topic, []byte(tags))))
		}
		ScanKeys(&scanned, []byte(topic), []byte("UNIQ_KEY\x01"+unique+"\x02WAIT\x01true\x02KEYS\x01"+keys+"\x02TAGS\x01"+tags))
		given.set(topic, &Keys{Unique: []byte(unique), Others: []byte(keys), Tags: []byte(tags)})
		for _, k := range []*KeyScanner{&scanned, &given} {
			if !slices.Equal(k.Hashes, want) || k.TagsCode != message.TagHash([]byte(tags)) {
				t.Fatalf("%q %q %q %q: hashes %v and tags code %d, want %v", topic, unique, keys, tags, k.Hashes, k.TagsCode, want)
			}
		}
	}
}

func TestScanningAlternatingTopicsAllocatesNothing(t *testing.T) {
	var k KeyScanner
	first, second, properties := []byte("first"), []byte("second"), []byte("UNIQ_KEY\x01u\x02TAGS\x01t")
	if n := testing.AllocsPerRun(100, func() { ScanKeys(&k, first, properties); ScanKeys(&k, second, properties) }); n > 0 {
		t.Errorf("%v allocations for two records", n)
	}
}
