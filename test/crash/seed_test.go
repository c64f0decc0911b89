//go:build system

package crash

import (
	"flag"
	"hash/crc32"
	"math/rand/v2"
)

var seedFlag = flag.Uint64("seed", 1, "seed of the messages, kill points and power cuts")

// newRand returns a generator that depends only on -seed and on name.
func newRand(name string) *rand.Rand {
	return rand.New(rand.NewPCG(*seedFlag, uint64(crc32.ChecksumIEEE([]byte(name)))))
}

// splitRand derives a generator for another goroutine.
func splitRand(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64())) }
