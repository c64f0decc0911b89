package sidecar

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	mqttdriver "github.com/sluicemq/sluice/upstream/mqtt"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	cloudAddress = "10.0.0.1:1883"
	// settleTime is long enough for all that a bridge has to do without an outage.
	settleTime = 8 * time.Second
)

var cloudIP = netip.MustParseAddr("10.0.0.1")

// A cloud is the MQTT server of bridged sites, 20 ms away from them. It is the MQTT input of another sidecar.
type cloud struct {
	*instance
	t       *testing.T
	wan     *memnet.Site
	host    *memnet.Host
	version string // that the sites use
}

// withCloud runs a test for each version of MQTT.
func withCloud(t *testing.T, test func(*testing.T, *cloud)) {
	for _, version := range []string{"5", "3.1.1"} {
		t.Run(version, func(t *testing.T) { withCloudOf(t, version, test) })
	}
}

func withCloudOf(t *testing.T, version string, test func(*testing.T, *cloud)) {
	bubble(t, func(t *testing.T) {
		c := &cloud{t: t, wan: memnet.NewSite(20 * time.Millisecond), version: version}
		c.host = c.wan.Boot(cloudIP)
		c.start(t.TempDir())
		test(t, c)
	})
}

func (c *cloud) start(dir string) {
	c.instance = start(c.t, dir, nil, func(s *setup) {
		s.Sockets, s.RocketMQ.Listen, s.HTTP.Listen = sockets.SetOn(c.host), "", ""
		s.MQTT.Listen, s.MQTT.Routes = cloudAddress, []mqtt.Route{{Filter: "#", Topic: "all"}}
	})
}

func (c *cloud) client(filter string) *device {
	return newDevice(c.t, c.host, cloudAddress, filter)
}

// A bridge is a site whose sidecar forwards everything to the cloud, and has one downlink from there.
type bridge struct {
	*instance
	cloud   *cloud
	name    string
	dir     string
	ip      netip.Addr
	host    *memnet.Host
	options mqttdriver.Options
	sub     downlink.Subscription
	change  func(*setup) // may be nil
}

// newBridge returns a site that does not run yet.
func (c *cloud) newBridge(number int, filter string) *bridge {
	return &bridge{
		cloud: c, name: fmt.Sprint("site", number), dir: c.t.TempDir(), ip: netip.AddrFrom4([4]byte{10, 0, 1, byte(number)}),
		options: mqttdriver.Options{URL: "mqtt://" + cloudAddress, Name: "core", Version: c.version, OmitMetadata: true},
		sub:     downlink.Subscription{Upstream: "core", From: filter, To: "commands"},
	}
}

func (b *bridge) sender() forward.Sender {
	b.options.Network = b.host
	return sure(mqttdriver.New(b.options))
}

// boot starts the sidecar, and does not wait for its downlink.
func (b *bridge) boot() {
	if b.host != nil {
		b.host.Kill()
	}
	b.host = b.cloud.wan.Boot(b.ip)
	b.instance = start(b.cloud.t, b.dir, map[string]forward.Sender{"core": b.sender()}, slowRetries(func(s *setup) {
		s.EdgeID, s.Downlinks = b.name, downlink.Settings{"d": b.sub}
		s.MQTT.Listen, s.MQTT.Routes = "127.0.0.1:0", []mqtt.Route{{Filter: "#", Topic: "mqtt"}}
		if b.change != nil {
			b.change(s)
		}
	}))
}

func (b *bridge) start() *bridge {
	b.boot()
	b.awaitState(downlink.Online)
	return b
}

func (b *bridge) awaitState(want downlink.State) {
	b.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); b.downlink().State != want; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatalf("the downlink is not %s: %+v", want, b.downlink())
		}
	}
}

func (b *bridge) reload(newSender bool, downlinks downlink.Settings) {
	next := b.sidecar.Settings()
	up := next.Upstreams["core"]
	if newSender {
		up.Sender = b.sender()
	}
	next.Upstreams, next.Downlinks = map[string]lanes.Upstream{"core": up}, downlinks
	b.sidecar.Apply(next)
}

func (b *bridge) cutLink() { b.cloud.wan.Reset(b.ip, cloudIP) }

func (b *bridge) client(filter string) *device {
	return newDevice(b.cloud.t, network, b.sidecar.MQTTAddr().String(), filter)
}

// commands returns the bodies that the downlink has stored.
func (b *bridge) commands() (bodies []string) {
	fixture.Must(b.t, b.spool.EachRecord(0, func(v *message.View) bool {
		if from, _ := message.Property(v.Properties(), origin.PropertyFrom); len(from) > 0 {
			bodies = append(bodies, string(v.Body()))
		}
		return true
	}))
	return bodies
}

// problem returns the causes of the problems with a code.
func (b *bridge) problem(code string) (causes string) {
	for _, p := range b.sidecar.Status().Health {
		if p.Code == code {
			causes += p.Cause
		}
	}
	return causes
}

func (b *bridge) wantNoReport() {
	b.t.Helper()
	if got := b.problem("downlink-gap") + b.problem("downlink-repeats"); got != "" {
		b.t.Errorf("false alarm: %s", got)
	}
}

// A device is a client of MQTT 5.
type device struct {
	*paho.Client
	t     *testing.T
	delay atomic.Int64 // the time.Duration that each message takes

	mu       sync.Mutex
	received []*paho.Publish
}

// newDevice connects, and subscribes unless the filter is empty.
func newDevice(t *testing.T, on sockets.Network, address, filter string) *device {
	conn := sure(on.Dial(t.Context(), address))
	d := &device{t: t, Client: paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute})}
	d.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) {
		time.Sleep(time.Duration(d.delay.Load()))
		d.mu.Lock()
		defer d.mu.Unlock()
		d.received = append(d.received, r.Packet)
		return true, nil
	})
	sure(d.Connect(context.Background(), &paho.Connect{CleanStart: true}))
	t.Cleanup(func() { _ = d.Disconnect(&paho.Disconnect{}) })
	if filter != "" {
		sure(d.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 2, NoLocal: true, RetainAsPublished: true}}}))
	}
	return d
}

func (d *device) publish(qos byte, topic string, payloads ...string) {
	for _, payload := range payloads {
		sure(d.Publish(d.t.Context(), &paho.Publish{QoS: qos, Topic: topic, Payload: []byte(payload)}))
	}
}

func (d *device) retain(qos byte, topic, payload string) {
	sure(d.Publish(d.t.Context(), &paho.Publish{QoS: qos, Topic: topic, Payload: []byte(payload), Retain: true}))
}

// take waits until the bridges are idle, and returns what has arrived since the last call.
func (d *device) take() []*paho.Publish {
	time.Sleep(settleTime)
	d.mu.Lock()
	defer d.mu.Unlock()
	taken := d.received
	d.received = nil
	return taken
}

// want compares the result of take with messages in the form "TOPIC PAYLOAD", in any order. It ignores gap records.
func (d *device) want(messages ...string) {
	d.t.Helper()
	var got []string
	for _, p := range d.take() {
		if !strings.HasSuffix(p.Topic, streams.GapTopic) {
			got = append(got, p.Topic+" "+string(p.Payload))
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(messages))) {
		d.t.Errorf("got [%s], want [%s]", strings.Join(got, ", "), strings.Join(messages, ", "))
	}
}
