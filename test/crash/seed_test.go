//go:build system

package crash

import (
	"flag"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/sluicemq/sluice/test/harness/history"
)

var seedFlag = flag.Uint64("seed", 1, "seed of the messages, kill points and power cuts")

// newRand returns a generator that depends only on -seed and on name.
func newRand(name string) *rand.Rand {
	return rand.New(rand.NewPCG(*seedFlag, uint64(crc32.ChecksumIEEE([]byte(name)))))
}

func newLedger(t *testing.T) *history.Ledger { return history.NewLedger(t, newRand(t.Name())) }
