package mqtt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/mochi-mqtt/server/v2/packets"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

var (
	errNoRoute      = packets.Code{Code: packets.ErrTopicNameInvalid.Code, Reason: "no route of the MQTT door matches the topic"}
	errRetainedFull = packets.Code{Code: packets.ErrQuotaExceeded.Code, Reason: "retained messages are at max_retained"}
)

// answerBursts stores and answers what comes into the inbox, until that is closed.
func (c *connection) answerBursts() {
	var answers bytes.Buffer
	var fatal error
	for burst := c.inbox.next(nil); len(burst) > 0; burst = c.inbox.next(burst) {
		if fatal == nil {
			taken := c.screen(burst)
			c.store(c.storing, taken)
			c.spread(taken)
			fatal = cmp.Or(c.answer(&answers, taken), c.send(&answers))
		}
		if fatal != nil {
			c.hangUp(fatal)
		}
		c.account(burst)
	}
	if c.held != nil {
		close(c.held)
	}
}

// screen decides what needs no store, and returns the burst up to a refusal that ends the connection.
func (c *connection) screen(burst []arrival) []arrival {
	unreleased, retaining := &c.tenancy.session.unreleased, 0
	for i := range burst {
		a := &burst[i]
		switch {
		case a.release:
			unreleased.SetBit(unreleased, int(a.id), 0)
			delete(c.tenancy.session.awaited, a.id)
		case a.QoS == 2 && unreleased.Bit(int(a.id)) == 1:
			a.repeated, a.awaits, a.err = true, c.tenancy.session.awaited[a.id], nil
		case a.QoS == 2 && a.dup && !c.v5() && slices.ContainsFunc(burst[:i], func(b arrival) bool { return b.id == a.id && b.due() }):
			a.repeated, a.err = true, nil // old clients repeat without a new connection
		case a.err == nil:
			a.err = c.door.route(&a.publication)
		}
		if a.due() && a.retain && a.QoS > 0 {
			if adds, ok := c.door.retained.fits(&a.publication, retaining); ok {
				retaining += adds
			} else {
				a.err = errRetainedFull
			}
		}
		if c.fatal(a) {
			return burst[:i+1]
		}
	}
	return burst
}

func (d *Door) route(p *publication) error {
	if !validName(p.Name) {
		return packets.ErrTopicNameInvalid
	}
	if p.Topic = topicOf(d.settings.Load().Routes, p.Name); p.Topic == "" {
		return errNoRoute
	}
	return nil
}

// fatal tells whether hanging up is the only true answer. 3.1.1 has no way to say no, and neither
// version has one to say "perhaps". A client of a replica that accepts nothing must try the other one.
func (c *connection) fatal(a *arrival) bool {
	if a.err != nil && ingest.IsUnavailable(a.err) {
		return true
	}
	if a.err == nil || a.QoS == 0 {
		return false
	}
	_, refused := reasonFor(a.err)
	return !refused || !c.v5()
}

// A load is the messages of a burst for one local topic.
type load struct {
	arrivals   []*arrival
	messages   []ingest.Message
	properties []ingest.Property
}

var loads = sync.Pool{New: func() any { return new(load) }}

// store puts all that is due, with one call for each local topic. Of a topic, nothing is stored
// behind a message that the client will send again.
func (c *connection) store(ctx context.Context, burst []arrival) {
	l := loads.Get().(*load)
	defer loads.Put(l)
	for i := range burst {
		if topic := burst[i].Topic; burst[i].due() {
			l.fill(burst[i:], c.tenancy.id, c.door.markFor(topic))
			c.put(ctx, topic, l)
			l.empty()
		}
		if c.fatal(&burst[i]) {
			return
		}
	}
}

func (c *connection) put(ctx context.Context, topic string, l *load) {
	for done, fatal := 0, false; done < len(l.messages) && !fatal; {
		n, stored, err := c.door.o.Ingest.PutPrefix(ctx, c.client, topic, l.messages[done:])
		for i, a := range l.arrivals[done : done+n] {
			if a.stored, a.err = err == nil, err; a.stored && stored[i].Level < stored[i].Wanted {
				a.awaits = &receipt{topic, stored[i]}
			}
			fatal = fatal || c.fatal(a)
		}
		done += n
	}
}

// fill takes what is due for the topic of the first arrival.
func (l *load) fill(burst []arrival, client, mark string) {
	for i := range burst {
		if a := &burst[i]; a.due() && a.Topic == burst[0].Topic {
			from := len(l.properties)
			l.properties = a.appendStored(l.properties, client, mark)
			m := ingest.Message{Body: a.Payload, OrderingKey: a.Name, Properties: l.properties[from:]}
			if len(m.Body) == 0 {
				m.Body = emptyBody
			}
			l.arrivals, l.messages = append(l.arrivals, a), append(l.messages, m)
		}
	}
}

func (l *load) empty() {
	clear(l.arrivals)
	clear(l.messages)
	clear(l.properties)
	l.arrivals, l.messages, l.properties = l.arrivals[:0], l.messages[:0], l.properties[:0]
}

// spread retains what is stored, and gives it to subscribers.
func (c *connection) spread(burst []arrival) {
	unreleased, promised := &c.tenancy.session.unreleased, false
	for i := range burst {
		a := &burst[i]
		if !a.stored {
			continue
		}
		if a.QoS == 2 {
			if unreleased.SetBit(unreleased, int(a.id), 1); a.awaits != nil {
				c.tenancy.session.awaited[a.id] = a.awaits
			}
		}
		if a.retain && a.QoS > 0 {
			promised = true
			c.door.retained.set(&a.publication)
		} else if a.retain {
			c.door.retainIfRoom(&a.publication)
		}
		c.door.fanOut(&a.publication, c.tenancy.id)
	}
	if promised {
		c.door.saveRetained()
	}
}

// answer appends the acknowledgements, in order. It stops with the reason to hang up, if there is one.
func (c *connection) answer(to *bytes.Buffer, burst []arrival) error {
	for i := range burst {
		a, kind := &burst[i], packets.Puback
		if a.QoS == 2 {
			kind = packets.Pubrec
		}
		switch {
		case a.release:
			appendAck(to, packets.Pubcomp, a.id)
		case a.QoS == 0 && !c.fatal(a):
		case a.awaits != nil:
			if err := c.send(to); err != nil {
				return err
			}
			appendAck(to, kind, a.id)
			if err := c.hold(to, a.awaits); err != nil {
				return err
			}
		case a.err == nil:
			appendAck(to, kind, a.id)
		default:
			code, _ := reasonFor(a.err)
			if c.fatal(a) {
				return code
			}
			c.appendRefusal(to, kind, a.id, code)
		}
	}
	return nil
}

func (c *connection) appendRefusal(to *bytes.Buffer, kind byte, id uint16, code packets.Code) {
	const around = 16 // bytes of the packet beside the reason, at most
	pk := packets.Packet{FixedHeader: packets.FixedHeader{Type: kind}, ProtocolVersion: 5, PacketID: id, ReasonCode: code.Code}
	asked := &c.attached.Properties.Props
	wanted := !asked.RequestProblemInfoFlag || asked.RequestProblemInfo != 0
	if wanted && plain(code.Reason) && (asked.MaximumPacketSize == 0 || uint32(len(code.Reason)+around) <= asked.MaximumPacketSize) {
		pk.Properties.ReasonString = code.Reason
	}
	_ = pk.PubackEncode(to) // cannot fail; PUBREC has the same form
}

// account counts the messages that were not stored.
func (c *connection) account(burst []arrival) {
	for i := range burst {
		a := &burst[i]
		switch {
		case a.stored || a.repeated || a.release:
		case a.QoS == 0 || a.will:
			c.door.unstored.Add(1)
		default:
			c.door.refused.Add(1)
		}
		if a.err != nil {
			c.door.warn("MQTT message not acknowledged", "client", c.tenancy.id, "topic", a.Name[:min(len(a.Name), mostName)], "err", a.err)
		}
	}
}

// reasonFor returns the reason code of an error, and whether it says that nothing was stored.
func reasonFor(err error) (code packets.Code, refused bool) {
	if code, ok := errors.AsType[packets.Code](err); ok {
		return code, true
	}
	if ingest.IsUnavailable(err) {
		return packets.ErrServerUnavailable, true
	}
	e := protocol.AsError(err)
	switch e.Code {
	case protocol.NoPermission:
		code = packets.ErrNotAuthorized
	case protocol.TopicNotExist, protocol.InvalidParameter:
		code = packets.ErrTopicNameInvalid
	case protocol.MessageIllegal:
		code = packets.ErrImplementationSpecificError
	case protocol.ServiceNotAvailable, protocol.SystemBusy:
		code = packets.ErrQuotaExceeded
	default:
		return packets.ErrServerBusy, false
	}
	return packets.Code{Code: code.Code, Reason: e.Remark}, true
}
