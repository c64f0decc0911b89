package forwarding

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/streams"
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
		m := newModel(t, kind{start: startKafka(kafkaTransactional), readFrame: readRocketMQFrame}, rand.New(rand.NewPCG(1, 1)))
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

// A dataOnlyCluster is a webhook with one URL for all topics.
type dataOnlyCluster struct{ cluster }

func (c dataOnlyCluster) settings(host string) object {
	settings := c.cluster.settings(host)
	settings["url"] = strings.Replace(settings["url"].(string), "{topic}", orders, 1)
	return settings
}

func TestGapRecordStaysAtTheEdgeOfAServerThatTakesOnlyData(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		m := newModel(t, kind{start: startWebhook("single"), readFrame: readChunk}, rand.New(rand.NewPCG(1, 1)))
		m.config.cluster = dataOnlyCluster{m.config.cluster}
		m.reload()
		must(t, m.postLines(orders, strings.NewReader(`{"body": "`+strings.Repeat("x", maxBody+1)+`"}`), new(object)))
		m.sleep(resumeWithin)
		m.link.disconnect(time.Now().Add(2 * time.Hour))
		m.sleep(time.Hour)
		must(t, m.sidecar.control("POST /v1/dlq/drop", object{}, nil))
		m.sleep(time.Hour + resumeWithin)
		var report status.Report
		must(t, m.sidecar.control("GET /v1/status", nil, &report))
		if stored := m.config.cluster.stored(); len(stored) > 0 || report.Backlog > 0 || len(report.Problems) > 0 || report.Gaps.Records != 1 {
			t.Errorf("the server has %d messages; the backlog is %d, the problems are %q, the gaps %+v", len(stored), report.Backlog, report.Problems, report.Gaps)
		}
	})
}
