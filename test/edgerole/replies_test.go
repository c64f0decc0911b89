package edgerole

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/web"
)

func TestEachInputRepliesToARequestOfTheCore(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		c.admin.must(send(protocol.SendMessageV2, "commands", "for nobody"))
		host := c.last.Next().String()
		s := c.startShop(identity("a"), t.TempDir(), "sidecar.default_queues=1", "sidecar.downlinks.in={upstream: core, from: commands, to: in, tags: a}",
			"sidecar.inputs.http.listen="+host+":9801", "sidecar.inputs.http.anonymous=true",
			"sidecar.inputs.mqtt={listen: '"+host+":1883', anonymous: true, feeds: [{topic: in, publish: 'valve/{reply}'}]}")
		lan := c.newHost()
		office, asker := connect(t, client.Options{NameServers: []string{nameServer}, Network: c.newHost(), Signer: signer("admin")})
		ask := func(input string, answer func()) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			go func() {
				defer cancel()
				reply, err := asker.Request(ctx, client.NewMessage("commands", []byte("state?"), client.WithTag("a")))
				if err != nil || string(reply.Body) != input || property(reply, cargo.PropertyEdge) != "a" {
					t.Errorf("%s: reply %+v, %v", input, reply, err)
				}
			}()
			answer()
			<-ctx.Done()
		}

		browser := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return lan.Dial(ctx, addr) }}}
		var event web.Event
		post := func(want int) {
			resp, err := browser.Post("http://"+host+":9801"+event.ReplyTo, "text/plain", strings.NewReader("http"))
			if err != nil || resp.Body.Close() != nil || resp.StatusCode != want {
				t.Errorf("%+v, %v; want %d", resp, err, want)
			}
		}
		ask("http", func() {
			time.Sleep(5 * time.Second)
			resp, err := browser.Get("http://" + host + ":9801/v1/topics/in/events?from=first")
			fixture.Must(t, err)
			for lines := bufio.NewScanner(resp.Body); event.ID == "" && lines.Scan(); {
				_ = json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data:")), &event) // other lines are not JSON
			}
			fixture.Must(t, resp.Body.Close())
			post(http.StatusNoContent)
		})
		ask("rocketmq", func() {
			local := c.dial(lan, nil)
			local.broker = host + ":9876"
			fixture.Must(t, s.producer.Reply(t.Context(), local.messages(pull("valves", "in", "*"))[1], []byte("rocketmq")))
		})

		conn, err := lan.Dial(t.Context(), host+":1883")
		fixture.Must(t, err)
		valve := device{t, conn}
		valve.call(&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "valve", Properties: new(packets.Properties)})
		valve.call(&packets.Subscribe{PacketID: 1, Subscriptions: []packets.SubOptions{{Topic: "valve/+"}}, Properties: new(packets.Properties)})
		reply := &packets.Publish{PacketID: 2, QoS: 1, Payload: []byte("mqtt"), Properties: new(packets.Properties)}
		ask("mqtt", func() {
			command := valve.read().(*packets.Publish)
			reply.Topic = strings.Replace(command.Topic, "valve", "$sluice/reply", 1)
			ack := valve.call(reply).(*packets.Puback)
			if ack.ReasonCode != 0 || command.Properties.ResponseTopic != reply.Topic {
				t.Errorf("command %v, acknowledgement %v", command, ack)
			}
		})
		c.wantNoDenial()

		fixture.Must(t, office.Close())
		post(http.StatusGone)
		c.Stop()
		post(http.StatusServiceUnavailable)
		ack := valve.call(reply).(*packets.Puback)
		if ack.ReasonCode != packets.PubackUnspecifiedError {
			t.Errorf("without a link: %v", ack)
		}
	})
}

// A device is a client of MQTT 5.
type device struct {
	t    *testing.T
	conn net.Conn
}

func (d device) call(p packets.Packet) packets.Packet {
	_, err := p.WriteTo(d.conn)
	fixture.Must(d.t, err)
	return d.read()
}

func (d device) read() packets.Packet {
	p, err := packets.ReadPacket(d.conn)
	fixture.Must(d.t, err)
	return p.Content
}

func TestAnEdgeRepliesOnlyToARequestThatItWasGiven(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		a := c.edge(identity("a"))
		c.enroll(identity("b"))
		for _, test := range []struct {
			topic, tag, client, correlation string
			want                            protocol.ResponseCode
		}{
			{"commands", "a", "office", "1", protocol.Success},
			{"commands", "all", "office", "1", protocol.Success},
			{"commands", "a", "office", "2", protocol.NoPermission},
			{"commands", "a", "bank", "1", protocol.NoPermission},
			{"commands", "b", "office", "1", protocol.NoPermission},
			{"orders", "a", "office", "1", protocol.NoPermission},
		} {
			id, _ := c.admin.must(send(protocol.SendMessageV2, test.topic, "state?", message.PropertyTags, test.tag,
				message.PropertyReplyToClient, "office", message.PropertyCorrelationID, "1")).Fields.Get("msgId")
			_, offset, err := message.ParseOffsetID(string(id))
			fixture.Must(t, err)
			address := clients.Address("admin", test.client) // as the stored request has it
			reply := send(protocol.SendReplyMessageV2, "any", "open", message.PropertyReplyToClient, address, message.PropertyCorrelationID, test.correlation)
			set(reply, protocol.FieldRequestOffset, fmt.Sprint(offset))
			a.want(test.want, reply)
		}
		if n := len(c.admin.replies); n != 2 {
			t.Errorf("the requester has %d replies", n)
		}
	})
}
