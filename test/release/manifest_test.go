//go:build release

package release

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestManifestUpgrade loses one state file before a run of the release, which lists the loss, and another after
// it, which only the released manifest reveals. No intact file may count as lost.
func TestManifestUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		c := newCore(t, "")
		remove := func(name string) {
			versions, err := filepath.Glob(filepath.Join(c.data, "broker", "config", name+"*"))
			check(t, err)
			for _, path := range versions {
				check(t, os.Remove(path))
			}
		}
		c.start(released)
		broker := connect(t, c.broker, admin)
		broker.send("orders", "stored")
		broker.expect("orders", "stored")
		broker.commitOffset("billing", "orders", 1)
		c.Stop()
		remove("consumerOffset.json")
		c.start(released)
		how.stop(c.Child)
		remove("subscriptionGroup.json")

		c.start(current)
		var lost []string
		for _, p := range decode[struct{ Health []problem }](t, c.control().call("GET /v1/status", "")).Health {
			if p.Code == "state-lost" {
				lost = append(lost, filepath.Base(p.Subject))
			}
		}
		slices.Sort(lost)
		if want := []string{"consumerOffset.json", "subscriptionGroup.json"}; !slices.Equal(lost, want) {
			t.Errorf("the lost files are %q, want %q", lost, want)
		}
		connect(t, c.broker, admin).expect("orders", "stored")
	})
}
