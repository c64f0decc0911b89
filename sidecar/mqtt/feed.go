package mqtt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/replyto"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
)

// A Feed gives subscribers what comes into a local topic by other doors or by the downlink.
type Feed struct {
	Topic string
	// Publish is the MQTT topic, in which {key}, {tag} and {ordering_key} stand for those of the
	// message, {origin} for the edge that has forwarded it, and {reply} for the return address of a request.
	// A message may name its own in MQTT_TOPIC, if the routes lead that to Topic.
	Publish string
}

var placeholders = [...][2]string{
	{"{key}", message.PropertyKeys}, {"{tag}", message.PropertyTags}, {"{ordering_key}", message.PropertyShardingKey},
}

// Check tells what is wrong with a feed.
func (f Feed) Check() error {
	if !validName(f.Publish) || strings.ContainsAny(f.nameFor(nil), "{}") {
		return fmt.Errorf("%q: want an MQTT topic without + and #, which may have {key}, {tag}, {ordering_key}, {origin} and {reply}", f.Publish)
	}
	return message.ValidateTopic(f.Topic)
}

func (f Feed) nameFor(props []byte) string {
	name := strings.ReplaceAll(f.Publish, "{reply}", replyto.TokenOf(props))
	name = strings.ReplaceAll(name, "{origin}", string(origin.Of(props)))
	for _, p := range placeholders {
		value, _ := message.Property(props, p[1])
		if name = strings.ReplaceAll(name, p[0], string(value)); len(name) > mostName {
			return ""
		}
	}
	return name
}

// mayUse reports whether a name that nameFor has returned stays with the route of the feed's topic or of its
// template. Otherwise a key or tag would let its sender publish to a local topic on which it has no right.
func (f Feed) mayUse(routes []Route, name string) bool {
	topic := topicOf(routes, name)
	return topic == f.Topic || topic == topicOf(routes, f.Publish)
}

// markFor is what lets a feed know the messages that subscribers have had from the door itself.
func (d *Door) markFor(topic string) string {
	if slices.ContainsFunc(d.o.Feeds, func(f Feed) bool { return f.Topic == topic }) {
		return d.store.Mark()
	}
	return ""
}

// feedStart returns where a feed begins: at the position that was saved with the sessions, and else at the end of its topic.
// Positions are saved only while there is a persistent session or a bridge. Without those, no subscriber outlasts a restart.
func (d *Door) feedStart(f Feed, saved map[string]string) ingest.Position {
	end, err := d.o.Topics.End(f.Topic) // a topic that cannot be read is no reason not to start; follow reports it
	text, ok := saved[f.Topic]
	if !ok {
		return end
	}
	var at ingest.Position
	for queue, field := range strings.Fields(text) {
		offset, _ := strconv.ParseInt(field, 10, 64)
		if err == nil { // a power cut can shorten the topic
			if queue >= len(end) {
				break
			}
			offset = min(offset, end[queue])
		}
		at = append(at, offset)
	}
	return at
}

func (d *Door) saveFeed(f Feed, at ingest.Position) {
	var text []byte
	for _, offset := range at {
		text = append(strconv.AppendInt(text, offset, 10), ' ')
	}
	d.store.SetFeed(f.Topic, string(text))
}

// follow runs a feed until ctx ends. Its position is saved together with what it has queued for
// persistent sessions, so after a crash they get each message once.
func (d *Door) follow(ctx context.Context, f Feed, at ingest.Position) {
	d.trackFeed(f, at)
	for {
		err := d.o.Topics.Follow(ctx, f.Topic, slices.Clone(at), ingest.Follower{Deliver: func(batch []message.Message) error {
			for i := range batch {
				if d.bridges.carries(f.Topic, batch[i].Properties) && d.awaitSubscribers(ctx, &batch[i]) != nil {
					break
				}
				at = at.Behind(&batch[i])
				d.feed(f, &batch[i], at)
				d.bridges.advance(f.Topic, at)
			}
			d.saveFeed(f, at)
			d.trackFeed(f, at)
			return ctx.Err()
		}})
		if !wake.Sleep(ctx, 5*time.Second) {
			return
		}
		d.warn("MQTT feed cannot read its topic, and tries again", "topic", f.Topic, "err", err)
	}
}

// trackFeed tells the tracker of commands how far a feed is, unless that passes over them.
func (d *Door) trackFeed(f Feed, at ingest.Position) {
	if f.Publish != "" {
		d.o.Commands.Fed(f.Topic, at)
	}
}

// feed publishes a stored message. next is the position after it.
func (d *Door) feed(f Feed, m *message.Message, next ingest.Position) {
	mark, _ := message.Property(m.Properties, mqttprops.Door)
	bridged := d.bridges.carries(f.Topic, m.Properties)
	if !bridged && (f.Publish == "" || string(mark) == d.store.Mark()) {
		return
	}
	p, ok := d.publicationOf(f, m, bridged)
	if !ok {
		d.drops.add(notDelivered, &p, "")
		d.warn("message is over max_packet or gives no MQTT topic of its own mapping: not fed", "topic", f.Topic, "queue", m.QueueID, "offset", m.QueueOffset)
		return
	}
	if p.Lifetime > 0 && d.o.Age != nil {
		p.Lifetime = uint32(mqttprops.Interval(p.Lifetime).After(d.o.Age(m.PhysicalOffset)))
	}
	if p.retain && !(bridged && d.RetainedSince(p.Name, m.PhysicalOffset)) { // a feed can be behind the clients
		if !p.Fed {
			d.retained.noteChange(p.Name, m.PhysicalOffset)
		}
		d.retainIfRoom(&p, "")
	}
	if p.retain && bridged { // before the position passes it
		d.saveRetained()
	}
	d.store.Atomically(func() {
		if d.fanOut(&p, sessionKey{}) {
			d.saveFeed(f, next)
		}
	})
}

// publicationOf returns a stored message as subscribers get it. ok is false if it is too large, or has no MQTT topic.
func (d *Door) publicationOf(f Feed, m *message.Message, bridged bool) (p publication, ok bool) {
	body, err := message.Decompress(m.SysFlag, m.Body, d.o.MaxPacket)
	if len(body) > d.o.MaxPacket || errors.Is(err, message.ErrBodyTooLong) {
		d.o.Ingest.Exceeded("max_packet", "", "subscribers have missed a message of the local topic "+f.Topic)
	}
	p = publication{Topic: f.Topic, Payload: body, QoS: 1}
	p.takeStored(m.Properties)
	_, p.Fed = message.Property(m.Properties, origin.PropertyFrom)
	if bridged {
		p.takeBridged(m.Properties)
	}
	if token := replyto.TokenOf(m.Properties); token != "" && p.Response == "" {
		p.Response = replyPrefix + token
	}
	p.Command = newCommand(&d.o, tracking.StampOf(m.Properties), d.o.Expiry.WithStream(expiry.Of(m.Topic, m.PhysicalOffset, m.Properties)))
	if routes := d.settings.Load().Routes; !bridged && (!validName(p.Name) || topicOf(routes, p.Name) != f.Topic) {
		p.Name, p.Fed = f.nameFor(m.Properties), true
		if !f.mayUse(routes, p.Name) {
			p.Name = ""
		}
	}
	return p, err == nil && len(body) <= d.o.MaxPacket && validName(p.Name)
}
