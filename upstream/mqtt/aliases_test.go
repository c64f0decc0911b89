package mqtt

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestTopicsGetAliasesOnceTheServerHasAcceptedThem(t *testing.T) {
	judged := 0
	refuseFirst := func(mqtttest.Message) (v mqtttest.Verdict) {
		judged++
		if judged == 1 {
			v.Code = byte(codeQuotaExceeded)
		}
		return v
	}
	config := mqtttest.Config{Limits: packets.Properties{TopicAliasMaximum: new(uint16(2))}, Judge: refuseFirst}
	run(t, "", config, Options{}, func(t *testing.T, s site) {
		topics := []string{"hall/1", "t", "hall/2", "hall/3", "hall/1", "t", "hall/2", "hall/3", "hall/1"}
		for i, topic := range topics {
			if i == len(topics)-1 { // aliases end with their connection
				s.server.Stop()
				s.server.Restart()
				time.Sleep(time.Second)
			}
			ms := forwardtest.Spooled(i, i+1)
			ms[0].SetProperty(mqttprops.Topic, topic)
			if _, err := s.deliver(0, ms, 3); err != nil {
				t.Fatal(err)
			}
		}
		var got, aliased []string
		for _, m := range s.server.Messages() {
			got = append(got, m.Topic)
			if m.Aliased {
				aliased = append(aliased, m.Topic)
			}
		}
		if !slices.Equal(got, topics) || !slices.Equal(aliased, []string{"hall/1", "hall/2"}) {
			t.Errorf("got the topics %v, of which %v had only an alias", got, aliased)
		}
	})
}

func TestWithoutMetadataOnlyTheProducersPropertiesAreSent(t *testing.T) {
	run(t, "", mqtttest.Config{}, Options{OmitMetadata: true, RemovePrefix: "local/", AddPrefix: "{edge}/"}, func(t *testing.T, s site) {
		if _, err := s.deliver(0, with(mqttprops.Topic, "local/hall", mqttprops.Client, "pump", "unit", "bar"), 0); err != nil {
			t.Fatal(err)
		}
		m := s.server.Messages()[0]
		if got := fmt.Sprint(m.Topic, m.Properties.User); got != "edge/hall[{unit bar}]" {
			t.Errorf("got %s", got)
		}
	})
}
