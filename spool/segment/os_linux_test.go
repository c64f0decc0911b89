package segment

import (
	"testing"

	"golang.org/x/sys/unix"
)

// The sizes are those of virtiofs.
func TestReservedBlocksAreNeitherUsedNorFree(t *testing.T) {
	free, total := spaceOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bfree: 900, Bavail: 300})
	if free != 300*4096 || total != 400*4096 {
		t.Errorf("%d of %d bytes free, want three quarters of 400 blocks", free, total)
	}
}
