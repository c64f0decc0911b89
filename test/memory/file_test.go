//go:build system && !race

package memory

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// The file has twice the size of the limit, so neither process can hold it.
func TestPeakMemoryOfAFile(t *testing.T) { checkFile(t, 200e6) }

// checkFile sends an incompressible file from an edge through a core into a directory.
func checkFile(t *testing.T, size int64) {
	const name = "archive.tar"
	gateway := harness.FreeAddr(t)
	site := harness.StartFileSite(t, gateway, gateway)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()

	sent, began := sha256.New(), time.Now()
	send := func() {
		content := io.LimitReader(rand.NewChaCha8([32]byte{}), size)
		fixture.Must(t, site.Upload(ctx, name, io.TeeReader(content, sent), size))
		t.Logf("at the edge after %v", time.Since(began).Round(time.Second/10))
		fixture.Must(t, site.Await(ctx, name))
		t.Logf("in the directory after %v", time.Since(began).Round(time.Second/10))
	}
	var core int
	edge := peakDuring(t, site.Edge.PID(), func() { core = peakDuring(t, site.Core.PID(), send) })
	t.Logf("%d MiB of anonymous memory at the edge, and %d MiB at the core", edge>>20, core>>20)
	if max(edge, core) > maxAnonymous {
		t.Errorf("the limit is %d MiB", maxAnonymous>>20)
	}

	f, err := os.Open(filepath.Join(site.Dir, name))
	fixture.Must(t, err)
	arrived := sha256.New()
	_, err = io.Copy(arrived, f)
	fixture.Must(t, err, f.Close())
	if !bytes.Equal(arrived.Sum(nil), sent.Sum(nil)) {
		t.Error("the file has arrived with another content")
	}
}
