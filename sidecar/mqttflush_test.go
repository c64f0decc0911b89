package sidecar

import (
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

// exchangeMQTT sends MQTT 5 packets on a new connection, each after the response to the one before, and returns the last response.
func (i *instance) exchangeMQTT(t *testing.T, requests ...packets.Packet) (response *packets.ControlPacket) {
	t.Helper()
	conn, err := network.Dial(t.Context(), i.sidecar.MQTTAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	for _, request := range requests {
		if _, err = request.WriteTo(conn); err == nil {
			response, err = packets.ReadPacket(conn)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return response
}

func TestQoS2MessageWhoseFlushFailsIsStoredOnce(t *testing.T) {
	dir, up := t.TempDir(), unreachable()
	disk, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	var failing atomic.Bool
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if failing.Load() && op.Kind == faultfs.Sync && filepath.Base(filepath.Dir(op.Name)) == "commitlog" {
			return &faultfs.Fault{Err: syscall.EIO}
		}
		return nil
	})
	run := func() *instance {
		return start(t, dir, map[string]forward.Sender{"up": up}, func(s *setup) {
			s.DefaultQueues, s.Spool.FS = 1, disk
			s.MQTT.Listen, s.MQTT.Routes = "127.0.0.1:0", []mqtt.Route{{Filter: "#", Topic: "plant"}}
		})
	}
	connect := &packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "p", Properties: &packets.Properties{SessionExpiryInterval: new(uint32(3600))}}
	publish := func(id uint16, payload string) packets.Packet {
		return &packets.Publish{QoS: 2, PacketID: id, Topic: "t", Payload: []byte(payload)}
	}

	i := run()
	i.exchangeMQTT(t, connect, publish(1, "a"))
	i.spoolErr = spool.ErrBroken
	failing.Store(true)
	if response := i.exchangeMQTT(t, connect, publish(2, "b")); response.Type != packets.DISCONNECT {
		t.Errorf("got %s, although the outcome is unknown", response)
	}
	i.stop()
	failing.Store(false)

	run().exchangeMQTT(t, connect, publish(2, "b"), publish(3, "c"))
	up.rejudge(nil)
	up.has(t, "plant/0", 3)
	up.wantBodies(t, "plant/0", 0, []string{"a", "b", "c"})
}
