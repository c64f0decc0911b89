package edgerole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A commandedShop is the edge a, with a downlink for commands.
type commandedShop struct {
	*core
	shop          *shop
	store, inputs string
	local         *peer
}

func startCommanded(t *testing.T) *commandedShop {
	s := &commandedShop{core: startCore(t), store: t.TempDir()}
	s.run()
	return s
}

func (s *commandedShop) run() {
	s.inputs = s.last.Next().String()
	s.shop = s.startShop(identity("a"), s.store, "sidecar.default_queues=1", "sidecar.max_message=4KiB", "access.unsigned_remote_operators=true",
		"sidecar.store.segment=64KiB", "sidecar.store.max_bytes=256KiB",
		"sidecar.downlinks.commands={upstream: core, from: commands, tags: 'all || {edge}'}", "sidecar.inputs.http.listen="+s.inputs+":9801",
		"sidecar.inputs.http.anonymous=true",
		"sidecar.inputs.mqtt={listen: '"+s.inputs+":1883', anonymous: true, feeds: [{topic: commands, publish: valve}]}")
	s.local = s.dial(s.newHost(), nil)
	s.local.broker = s.inputs + ":9876"
	time.Sleep(10 * time.Second)
}

func (c *core) command(tag, body, ttl string) {
	c.admin.must(send(protocol.SendMessageV2, "commands", body, message.PropertyTags, tag, outcome.PropertyTTL, ttl))
}

// wantStates checks the last commands of the edge a.
func (c *core) wantStates(want string) {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	lists, err := c.Broker().ListCommands(c.t.Context(), outcome.Query{Edges: "a", Recent: len(strings.Fields(want))}, false)
	fixture.Must(c.t, err)
	var states []outcome.State
	for _, command := range lists[0].Commands {
		states = append(states, command.State)
	}
	if fmt.Sprint(states) != "["+want+"]" {
		c.t.Fatalf("want %s, have %+v", want, lists)
	}
}

func (p *peer) commit(group, topic string, offset int64) {
	p.callAt(p.broker, pull(group, "absent", "*")) // creates the group
	p.must(protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: group, Topic: topic, CommitOffset: offset}, nil))
}

func TestStatesOfCommandsOutlastBothEnds(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		s.command("a", "open", "")
		s.command("b", "for another", "")
		s.command("all", strings.Repeat("x", 5000), "")
		s.command("a", "soon over", "7s")
		s.wantStates("stored refused stored")
		s.local.commit("skipping", "commands", 2)
		s.wantStates("stored refused expired")
		s.local.commit("slow", "commands", 0)
		s.local.messages(pull("tills", "commands", "*"))
		s.local.commit("tills", "commands", 2)
		s.wantStates("stored refused expired")

		s.shop.Stop()
		s.Stop()
		s.start()
		s.command("a", "too late", "1s")
		s.command("a", "later", "")
		s.wantStates("stored refused expired expired waiting")
		s.run()
		s.local.commit("slow", "commands", 2)
		s.wantStates("consumed refused expired expired stored")
		s.local.must(protocol.NewRequest(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "commands"}, nil))
		s.wantStates("missed")
		s.command("a", "into a new topic", "")
		s.wantStates("missed stored")

		s.shop.Stop()
		s.store = t.TempDir()
		s.run()
		s.wantStates("consumed refused expired expired missed unknown")
	})
}

func TestACommandWaitsForItsFirstConsumerThroughAFlood(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		req := send(protocol.SendMessageV2, "commands", "open", message.PropertyTags, "a")
		set(req, "e", "7") // the queue id, of which the single queue accepts any
		s.admin.must(req)
		s.wantStates("stored")
		for range 150 {
			s.local.must(send(protocol.SendMessageV2, "readings", strings.Repeat("x", 3000)))
			time.Sleep(100 * time.Millisecond)
		}
		s.local.messages(pull("tills", "commands", "*"))
		s.local.commit("tills", "commands", 1)
		s.wantStates("consumed")
	})
}

func TestACommandThatItsConsumerHasSkippedIsReportedWhenItMustGo(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		s.command("a", "early", "")
		s.wantStates("stored")
		noise, body := rand.NewChaCha8([32]byte{}), make([]byte, 3000) // which compression cannot shrink
		for offset := range int64(120) {
			_, _ = noise.Read(body)
			s.command("a", string(body), "")
			time.Sleep(time.Second)
			req := pull("late", "commands", "*")
			set(req, "queueOffset", fmt.Sprint(offset+1))
			s.local.commit("late", "commands", offset+1)
			s.local.must(req)
			s.local.commit("late", "commands", offset+2)
		}
		s.wantStates("missed" + strings.Repeat(" consumed", 120))
		wantText(t, strings.Join(s.shop.after(time.Second).Problems, "\n"), "commands in commands were deleted while they waited")
	})
}

func TestAReturnedCommandIsNotConsumed(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		for offset, level := range []int32{1, -1} { // a retry, and a dead letter
			s.command("a", "open", "")
			time.Sleep(time.Second)
			req := pull("tills", "commands", "*")
			set(req, "queueOffset", fmt.Sprint(offset))
			v, err := message.ViewOf(s.local.must(req).Body)
			fixture.Must(t, err)
			s.local.must(protocol.NewRequest(protocol.ConsumerSendMsgBack,
				&protocol.ConsumerSendMsgBackRequest{Group: "tills", Offset: v.PhysicalOffset(), DelayLevel: level}, nil))
		}
		s.local.commit("tills", "commands", 2)
		s.wantStates("stored refused")
		s.local.messages(pull("tills", "%RETRY%tills", "*"))
		s.wantStates("stored refused")
		s.local.commit("tills", "%RETRY%tills", 1)
		s.wantStates("consumed refused")

		s.command("a", "read, and then skipped", "")
		s.local.messages(pull("tills", "commands", "*"))
		s.local.must(protocol.NewRequest(protocol.InvokeBrokerToResetOffset,
			&protocol.ResetOffsetRequest{Group: "tills", Topic: "commands", Timestamp: -1, IsForce: true}, nil))
		s.wantStates("stored")
	})
}

func TestSubscribersAndEventReadersConsumeCommands(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		lan := s.newHost()
		connectValve := func() device {
			conn, err := lan.Dial(t.Context(), s.inputs+":1883")
			fixture.Must(t, err)
			valve := device{t, conn}
			valve.call(&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "valve", Properties: &packets.Properties{SessionExpiryInterval: new(uint32(600))}})
			return valve
		}
		s.command("a", "before the subscription", "")
		s.wantStates("stored")
		connectValve().call(&packets.Subscribe{PacketID: 1, Subscriptions: []packets.SubOptions{{Topic: "valve", QoS: 1}}, Properties: new(packets.Properties)})
		s.command("a", "open", "")
		s.command("a", "explode", "")
		s.wantStates("stored stored stored")
		s.shop.Stop()
		s.run()
		browser := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return lan.Dial(ctx, addr) }}}
		resp, err := browser.Get("http://" + s.inputs + ":9801/v1/topics/commands/events?from=first")
		fixture.Must(t, err)
		s.wantStates("consumed stored stored")
		fixture.Must(t, resp.Body.Close())
		valve := connectValve()
		for _, reason := range []byte{packets.PubackSuccess, packets.PubackUnspecifiedError} {
			_, err := (&packets.Puback{PacketID: valve.read().(*packets.Publish).PacketID, ReasonCode: reason, Properties: new(packets.Properties)}).WriteTo(valve.conn)
			fixture.Must(t, err)
		}
		s.wantStates("consumed consumed refused")
		fixture.Must(t, valve.conn.Close())
		time.Sleep(time.Second)
		s.command("a", "while the valve is off", "2s")
		s.wantStates("expired")
	})
}

func TestARestoredEdgeUndoesNoConsumption(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, backup := startCommanded(t), t.TempDir()
		s.command("a", "open", "30s")
		s.wantStates("stored")
		s.shop.Stop()
		fixture.Must(t, os.CopyFS(backup, os.DirFS(s.store)))
		s.run()
		s.command("a", "close", "10s")
		s.wantStates("stored stored")
		s.local.messages(pull("tills", "commands", "*"))
		s.local.commit("tills", "commands", 2)
		s.wantStates("consumed consumed")
		s.shop.Stop()
		time.Sleep(time.Minute)
		s.store = backup
		s.run()
		s.wantStates("consumed consumed")
	})
}

func TestAReusedOffsetInheritsNoState(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, backup := startCommanded(t), t.TempDir()
		s.Stop()
		fixture.Must(t, os.CopyFS(backup, os.DirFS(s.dir)))
		s.start()
		s.command("a", "lost at the core", "")
		time.Sleep(time.Minute)
		s.local.messages(pull("tills", "commands", "*"))
		s.Stop()
		s.dir = backup
		s.start()
		s.command("a", "in its place", "")
		time.Sleep(time.Minute)
		s.local.commit("tills", "commands", 1)
		time.Sleep(time.Minute)
		s.wantStates("stored")
	})
}

func TestAnEdgeWithoutReportsConfirmsNothing(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		a := c.edge(identity("a"))
		c.command("a", "open", "")
		a.messages(pull("sluice-a-in", "commands", "a"))
		c.wantStates("waiting")
		a.commit("sluice-a-in", "commands", 1)
		c.wantStates("unknown")
	})
}

func TestCommandsThatNoEdgeTakesAreANotice(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startCommanded(t)
		s.enroll(identity("unstarted"))
		s.startShop(identity("deaf"), t.TempDir())
		for _, tag := range []string{"a", "all", "unstarted", "deaf", "misspelt", ""} {
			s.command(tag, "open", "")
		}
		for _, edge := range []string{"unstarted", "deaf", "misspelt"} {
			s.admin.must(send(protocol.SendMessageV2, "commands-"+edge, "open"))
		}
		time.Sleep(time.Minute)
		var tags []string
		for _, p := range s.Broker().Problems() {
			tags = append(tags, p.Subject)
		}
		if strings.Join(tags, ",") != ",deaf,misspelt,commands-deaf,commands-misspelt" {
			t.Errorf("problems: %+v", s.Broker().Problems())
		}
	})
}
