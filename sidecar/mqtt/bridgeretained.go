package mqtt

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/protocol/message"
)

// Retain makes a message of a bridge the retained value of its MQTT topic, and gives it to no current subscriber. An
// equal value stays as it is, with its owner and its time to live.
func (d *Door) Retain(m *message.Message) {
	p, ok := d.publicationOf(Feed{Topic: m.Topic}, m, true)
	if ok && !d.retained.has(&p) {
		d.retainIfRoom(&p, "")
	}
}

func (r *retained) has(p *publication) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byName[p.Name]
	return old != nil && bytes.Equal(old.Payload, p.Payload)
}

// OwnRetained yields the retained values that the site itself has published, in that order and in their stored form.
// Each has the rest of its Message Expiry Interval, and a PhysicalOffset of 0 if that is not known.
func (d *Door) OwnRetained(yield func(*message.Message) bool) {
	for _, value := range d.retained.byAge() {
		p := value.publication
		// Earlier releases have saved neither Client nor Fed.
		if p.Fed || p.Topic == "" || p.Client == "" && d.bridges.leadsTo(p.Topic) || p.expired() {
			continue
		}
		published := cmp.Or(p.Published, time.Now().UnixMilli())
		m := &message.Message{Topic: p.Topic, Body: p.Payload, PhysicalOffset: value.logOffset, BornTimestamp: published, StoreTimestamp: published}
		for _, each := range p.appendStored(nil, p.Client, "") {
			if each.Name == mqttprops.Expiry {
				each.Value = mqttprops.Interval(p.remainingLifetime()).String()
			}
			m.Properties = message.AppendProperty(m.Properties, each.Name, each.Value)
		}
		if !p.retain { // the file does not have the flag
			m.Properties = message.AppendProperty(m.Properties, mqttprops.Retain, flag(true))
		}
		m.Properties = message.AppendProperty(m.Properties, message.PropertyShardingKey, p.Name)
		if !yield(m) {
			return
		}
	}
}

type loggedValue struct {
	*publication
	logOffset int64
}

// byAge returns all values, the oldest first.
func (r *retained) byAge() []loggedValue {
	r.mu.Lock()
	values := make([]loggedValue, 0, len(r.byName))
	for _, p := range r.byName {
		values = append(values, loggedValue{p, max(r.changes.last(p.Name), 0)})
	}
	r.mu.Unlock()
	slices.SortFunc(values, func(a, b loggedValue) int {
		return cmp.Or(cmp.Compare(a.logOffset, b.logOffset), strings.Compare(a.Name, b.Name))
	})
	return values
}
