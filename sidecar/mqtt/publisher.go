package mqtt

import (
	"context"
	"sync"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A publisher stores the messages of one client in the spool.
type publisher struct {
	door    *Door
	id      string
	client  ingest.Client
	version version
}

// A topicBatch is the messages of a burst for one local topic.
type topicBatch struct {
	arrivals   []*arrival
	messages   []ingest.Message
	properties []ingest.Property
}

var topicBatches = sync.Pool{New: func() any { return new(topicBatch) }}

// store stores all arrivals that are due, with one call for each local topic. In a topic, nothing is
// stored after a message that is blocked or that the client will send again. It returns how many arrivals
// can be responded to: those before a blocked one, or up to a fatal one.
func (p *publisher) store(ctx context.Context, arrivals []arrival) int {
	b := topicBatches.Get().(*topicBatch)
	defer topicBatches.Put(b)
	for i := range arrivals {
		if topic := arrivals[i].Topic; arrivals[i].due() {
			b.fill(arrivals[i:], p.id, p.door.markFor(topic))
			p.put(ctx, topic, b)
			b.reset()
		}
		if arrivals[i].isReply {
			p.reply(ctx, &arrivals[i])
		}
		if arrivals[i].blocked() {
			return i
		}
		if arrivals[i].fatal(p.version) {
			return i + 1
		}
	}
	return len(arrivals)
}

func (p *publisher) put(ctx context.Context, topic string, b *topicBatch) {
	for done, stop := 0, false; done < len(b.messages) && !stop; {
		n, stored, err := p.door.o.Ingest.PutPrefix(ctx, p.client, topic, b.messages[done:])
		for i, a := range b.arrivals[done : done+n] {
			if a.stored, a.err = err == nil, err; a.stored && stored[i].Level < stored[i].Wanted {
				a.awaits = &upstreamWait{topic, stored[i]}
			}
			if a.stored && a.retain {
				p.door.retained.noteChange(a.Name, stored[i].PhysicalOffset)
			}
			stop = stop || a.blocked() || a.fatal(p.version)
		}
		done += n
	}
}

// fill adds the arrivals that are due for the topic of the first one.
func (b *topicBatch) fill(arrivals []arrival, client, mark string) {
	for i := range arrivals {
		if a := &arrivals[i]; a.due() && a.Topic == arrivals[0].Topic {
			from := len(b.properties)
			b.properties = a.appendStored(b.properties, client, mark)
			m := ingest.Message{Body: a.Payload, ID: a.messageID, OrderingKey: a.Name, Properties: b.properties[from:], Encoded: a.relayedProperties()}
			if len(m.Body) == 0 {
				m.Body = mqttprops.EmptyBody
			}
			b.arrivals, b.messages = append(b.arrivals, a), append(b.messages, m)
		}
	}
}

func (b *topicBatch) reset() {
	clear(b.arrivals)
	clear(b.messages)
	clear(b.properties)
	b.arrivals, b.messages, b.properties = b.arrivals[:0], b.messages[:0], b.properties[:0]
}

// account counts and logs the messages that were not stored.
func (p *publisher) account(arrivals []arrival) {
	for i := range arrivals {
		a := &arrivals[i]
		switch {
		case a.isReply:
			continue
		case a.stored || a.repeated || a.release:
		case a.unrouted:
			p.door.drops.add(notRouted, &a.publication, p.id)
		case a.QoS == 0 || a.will:
			p.door.drops.add(notStored, &a.publication, p.id)
		default:
			p.door.rejectedMessages.Add(1)
		}
		if !a.will && (a.stored || a.err != nil) {
			p.door.record(ingest.Attempt{Client: p.client, Name: p.id, Target: a.Name}, a.err)
		}
		if a.err != nil {
			p.door.warn("MQTT message not acknowledged", "client", p.id, "topic", clip(a.Name), "err", a.err)
		}
	}
}
