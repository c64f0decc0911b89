//go:build interop

package interop

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// After `segment` was lowered, our broker ends its segments early and leaves the rest of each
// file sparse. Apache's broker serves such a store and continues it.
func TestApacheReadsShortSegments(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	c := sluiceKeeper.start(t, dir)
	c.end(t, true)
	path := filepath.Join(dir, "broker.yaml")
	config, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, bytes.Replace(config, []byte("store: {segment: 64MiB}"), []byte("max_message: 16KiB, store: {segment: 64KiB}"), 1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.restart(t)
	sent := java540.produce(t, "--namesrv", c.namesrv, "--topic", "Store", "--count", "800")
	c.end(t, false)
	if files, _ := filepath.Glob(filepath.Join(dir, sluiceKeeper.store, "commitlog", "*")); len(files) < 3 {
		t.Fatalf("no segments ended early: %v", files)
	}
	apache := apacheKeeper("apache540")
	c = apache.start(t, handOver(t, sluiceKeeper, apache, dir))
	sent = append(sent, java540.produce(t, "--namesrv", c.namesrv, "--topic", "Store", "--first", "5000", "--count", "40")...)
	checkDelivered(t, sent, java540.consume(t, len(sent), "--namesrv", c.namesrv, "--topic", "Store", "--group", "other"))
}
