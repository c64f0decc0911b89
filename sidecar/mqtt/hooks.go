package mqtt

import (
	"strings"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/packets"
)

const mostClientID = 256 // bytes

// hooks are what mochi calls, all on the goroutine that reads the client's connection.
type hooks struct{ mochi.HookBase }

func connectionOf(cl *mochi.Client) *connection { return cl.Net.Conn.(*connection) }

// Provides lists the methods below.
func (*hooks) Provides(event byte) bool {
	switch event {
	case mochi.OnPacketRead, mochi.OnConnect, mochi.OnConnectAuthenticate, mochi.OnPacketEncode, mochi.OnSessionEstablished,
		mochi.OnSubscribe, mochi.OnACLCheck, mochi.OnSubscribed, mochi.OnPacketProcessed:
		return true
	}
	return false
}

// OnPacketRead takes the will out of CONNECT, and lets an empty password pass as MQTT does.
func (*hooks) OnPacketRead(cl *mochi.Client, pk packets.Packet) (packets.Packet, error) {
	if pk.Connect.WillFlag && pk.Connect.WillQos <= 2 {
		connectionOf(cl).will = willOf(&pk.Connect)
		pk.Connect.WillFlag, pk.Connect.WillRetain = false, false
	}
	pk.Connect.PasswordFlag = len(pk.Connect.Password) > 0
	return pk, nil
}

// OnConnect lets a client in, or answers why not.
func (*hooks) OnConnect(cl *mochi.Client, pk packets.Packet) error {
	c := connectionOf(cl)
	c.attached = cl
	c.client.User, c.client.Password = string(pk.Connect.Username), string(pk.Connect.Password)
	if code := c.admission(&pk); code != packets.CodeSuccess {
		c.door.turnedAway.Add(1)
		c.door.warn("MQTT client turned away", "from", c.RemoteAddr(), "reason", code.Reason)
		_ = c.door.server.SendConnack(cl, code, false, nil)
		return code
	}
	c.tenancy = c.door.claim(c, pk.Connect.Clean)
	return nil
}

func (c *connection) admission(pk *packets.Packet) packets.Code {
	switch id := c.attached.ID; {
	case len(id) > mostClientID || !plain(id):
		return packets.ErrClientIdentifierNotValid
	case pk.Properties.AuthenticationMethod != "":
		return packets.ErrBadAuthenticationMethod
	case c.door.o.Ingest.Authenticate(c.client) != nil:
		return packets.ErrBadUsernameOrPassword
	case c.door.o.Suspended != nil && c.door.o.Suspended() != nil:
		return packets.ErrServerUnavailable
	case c.will == nil:
		return packets.CodeSuccess
	}
	err := c.will.err
	if err == nil {
		err = c.door.route(&c.will.publication)
	}
	if err == nil {
		err = c.door.o.Ingest.MaySend(c.client, c.will.Topic)
	}
	if err != nil {
		code, _ := reasonFor(err)
		return packets.Code{Code: code.Code, Reason: "will: " + code.Reason}
	}
	return packets.CodeSuccess
}

// OnConnectAuthenticate confirms what OnConnect has decided.
func (*hooks) OnConnectAuthenticate(cl *mochi.Client, _ packets.Packet) bool {
	return connectionOf(cl).tenancy != nil
}

// OnPacketEncode completes CONNACK: mochi leaves out limits, and gives clients of 3.1.1 codes of 5.
func (*hooks) OnPacketEncode(cl *mochi.Client, pk packets.Packet) packets.Packet {
	if pk.FixedHeader.Type == packets.Connack {
		pk.Properties.MaximumPacketSize, pk.Properties.TopicAliasMaximum = uint32(connectionOf(cl).door.o.MaxPacket), mostAliases
		if pk.ProtocolVersion < 5 && pk.ReasonCode >= packets.ErrUnspecifiedError.Code {
			pk.ReasonCode = packets.Err3NotAuthorized.Code
		}
	}
	return pk
}

// OnSessionEstablished lets messages flow: CONNACK has been sent.
func (*hooks) OnSessionEstablished(cl *mochi.Client, _ packets.Packet) {
	c := connectionOf(cl)
	c.established = true
	c.tenancy.session.outbox.setOnline(true)
	c.workers.Go(c.answerBursts)
	c.workers.Go(c.deliver)
}

// The values of a subscription's Retain Handling beside "always".
const (
	retainedIfNew = 1
	retainedNever = 2
)

// OnSubscribe empties the filters that are not valid, so that mochi knows them for that.
func (*hooks) OnSubscribe(cl *mochi.Client, pk packets.Packet) packets.Packet {
	for i := range pk.Filters {
		sub := &pk.Filters[i]
		if sub.Filter = strings.Clone(sub.Filter); !validFilter(sub.Filter) { // a copy lets the packet go
			sub.Filter = ""
		}
		if mochi.IsSharedFilter(sub.Filter) || sub.RetainHandling == retainedIfNew && connectionOf(cl).tenancy.session.filters[sub.Filter] {
			sub.RetainHandling = retainedNever
		}
	}
	return pk
}

// OnACLCheck is asked about subscriptions only. Rights are checked for each message, since one
// filter may span local topics.
func (*hooks) OnACLCheck(cl *mochi.Client, filter string, _ bool) bool {
	c := connectionOf(cl)
	return c.door.addFilter(c.tenancy.session, filter)
}

// OnSubscribed notes which subscriptions get retained messages, after SUBACK.
func (*hooks) OnSubscribed(cl *mochi.Client, pk packets.Packet, codes []byte) {
	c := connectionOf(cl)
	for i, sub := range pk.Filters {
		if codes[i] <= packets.CodeGrantedQos2.Code && sub.RetainHandling != retainedNever && len(c.fresh) < mostFilters {
			c.fresh = append(c.fresh, sub.Merge(sub))
		}
	}
}

// OnPacketProcessed finishes SUBSCRIBE and UNSUBSCRIBE.
func (*hooks) OnPacketProcessed(cl *mochi.Client, pk packets.Packet, _ error) {
	c := connectionOf(cl)
	for _, sub := range c.fresh {
		c.door.retained.each(sub.Filter, func(p *publication) {
			if s, ok := c.door.reader(cl.ID, p.Topic); ok {
				s.offer(p, sub, true)
			}
		})
	}
	c.fresh = nil
	if pk.FixedHeader.Type == packets.Unsubscribe {
		for _, sub := range pk.Filters {
			c.door.dropFilter(c.tenancy.session, sub.Filter)
		}
	}
}
