package tail

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"math"
	"testing"
)

func TestUniqueKeysKeepTheirReleasedForm(t *testing.T) {
	f, r := &file{position: position{ID: compactIDs + "id"}}, &record{offset: 0x10a0b, body: []byte("line")}
	sum := sha256.Sum256([]byte("2-id\x00\x00\x00\x00\x00\x00\x00\x01"))
	want := fmt.Sprintf("%X%08X0A0B", sum[:10], crc32.ChecksumIEEE(r.body)&math.MaxInt32)
	if got := new(batch).uniqueKey(f, r); got != want {
		t.Errorf("key %s, want %s", got, want)
	}
}
