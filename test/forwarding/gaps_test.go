package forwarding

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/natstest"
	"github.com/sluicemq/sluice/sidecar/deadletters"
	"github.com/sluicemq/sluice/sidecar/streams"
)

// An untaggedCluster is configured with a topic that neither the messages nor their gap records can fill in.
type untaggedCluster struct{ cluster }

func (c untaggedCluster) settings(host string) object {
	settings := c.cluster.settings(host)
	settings["topic"] = "{property.device}"
	return settings
}

func TestDroppingARejectedGapRecordMakesNoOther(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		m := newModel(t, kind{start: startKafka(true), readFrame: readRocketMQFrame}, rand.New(rand.NewPCG(1, 1)))
		m.config.cluster = untaggedCluster{m.config.cluster}
		m.reload()
		must(t, m.postLines(orders, strings.NewReader(`{"body": "x"}`), new(object)))
		for _, want := range []string{orders, streams.GapTopic, ""} {
			m.sleep(resumeWithin)
			var letters []deadletters.Letter
			must(t, m.sidecar.control("POST /v1/dlq/list", object{}, &letters))
			got := ""
			for _, l := range letters {
				got += l.Topic
			}
			if got != want {
				t.Fatalf("the dead letters are of %q, want %q", got, want)
			}
			must(t, m.sidecar.control("POST /v1/dlq/drop", object{}, nil))
		}
	})
}
