package forwarding

import (
	"encoding/json"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// kill leaves the host stopped, with all that it has written, synced or not. No goroutine runs during the copy.
func (h *host) kill() {
	synctest.Wait()
	dir := h.t.TempDir()
	fixture.Must(h.t, os.CopyFS(dir, os.DirFS(h.dir)))
	h.plug.pull()
	h.stop()
	h.dir = dir
}

func TestKillRepeatsNothingThatWasAcknowledged(t *testing.T) {
	fixture.Slow(t)
	for _, k := range kinds {
		if !k.hidesLoss { // the others have positions, which are saved before the cursors
			continue
		}
		t.Run(k.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				m := &model{t: t, network: memnet.New()}
				core := k.start(t, m.network, "east", localHost)
				text, err := json.Marshal(object{"roles": []string{"sidecar"}, "sidecar": object{
					"store": object{"segment": "256KiB", "index": false}, "max_message": "64KiB",
					"inputs":    object{"rocketmq": object{"listen": rocketMQInput}, "http": object{"listen": httpInput}},
					"upstreams": object{"core": core.settings(localHost)},
				}})
				m.sidecar = newSidecar(t, newLink(t, m.network, k, 0))
				fixture.Must(t, err, os.WriteFile(m.sidecar.loader.File, text, 0o600))
				for _, count := range []int{2, 8, 1, 3} { // only the second run lasts until a save
					m.sidecar.start()
					for range count {
						m.post([]*sent{{topic: orders, key: "key", size: 100}})
						time.Sleep(190 * time.Millisecond)
					}
					m.sidecar.kill()
				}
				m.sidecar.start()
				time.Sleep(10 * time.Second)
				if len(core.stored()) != len(m.history.sent) {
					t.Errorf("%d messages have arrived, want %d", len(core.stored()), len(m.history.sent))
				}
			})
		})
	}
}
