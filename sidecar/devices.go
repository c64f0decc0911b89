package sidecar

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/commit"
	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/internal/mqttstate"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sidecar/syslog"
	"github.com/sluicemq/sluice/sidecar/tail"
	"github.com/sluicemq/sluice/spool"
)

// confirmWithin is how long an MQTT client waits for the level upstream until it is made to send again.
const confirmWithin = time.Hour

// devices are the doors for what was not written for a sidecar: MQTT, syslog and log files.
type devices struct {
	mqtt   *mqtt.Door
	syslog *syslog.Door
	open   []deviceDoor
	health *health.Registry
}

type deviceDoor interface {
	Run(context.Context)
	Close()
	Figures() ingest.Figures
}

// openDevices leaves what it has opened to close, after an error too.
func (s *Sidecar) openDevices(o Options, sp *spool.Spool) (err error) {
	d, dir := &s.devices, filepath.Join(o.Dir, "config")
	d.health = o.Health
	if m := o.MQTT; m.Listen != "" {
		in := s.ingest.Door("mqtt")
		m.Ingest, m.Topics, m.Sockets, m.Dir, m.Budget, m.Logger = in, s.ingest, o.Sockets, dir, o.Budget, o.Logger
		m.FS, m.Suspended, m.Skipped, m.Absent, m.Log = cmp.Or(m.FS, o.FS), sp.Suspended, in.Skipped, in, s.mqttLog(sp)
		m.Confirm = func(ctx context.Context, topic string, at ingest.Stored) bool {
			return s.streams.Confirm(ctx, sp.Queue(topic, at.QueueID), at.QueueOffset, at.QueueOffset+1, time.Now().Add(confirmWithin))
		}
		if d.mqtt, err = mqtt.New(m); err != nil {
			return fmt.Errorf("open the MQTT door: %w", err)
		}
		d.add(d.mqtt, in)
	}
	if l := o.Syslog; len(l.Datagrams)+len(l.Streams) > 0 {
		l.Ingest, l.Sockets, l.Logger = s.ingest.Door("syslog"), o.Sockets, o.Logger
		l.Buffering = func(buffering bool) { s.streams.SetBuffering("syslog", l.Topic, buffering) }
		if d.syslog, err = syslog.New(l); err != nil {
			return fmt.Errorf("open the syslog door: %w", err)
		}
		d.add(d.syslog, l.Ingest)
	}
	if t := o.Tail; len(t.Sources) > 0 {
		t.Ingest, t.Flush, t.Dir, t.FS, t.Logger = s.ingest.Door("tail"), barrier(sp), dir, cmp.Or(t.FS, o.FS), o.Logger
		door, err := tail.New(t)
		if err != nil {
			return fmt.Errorf("open the tail door: %w", err)
		}
		d.add(door, t.Ingest)
	}
	return nil
}

// mqttLog lets the MQTT session store look for QoS 2 messages in the spool.
func (s *Sidecar) mqttLog(sp *spool.Spool) mqttstate.Log {
	return mqttstate.SpoolLog(sp, func(topic string) bool { return s.streams.Of(topic).Policy().Ack == protocol.LevelUpstream })
}

func (d *devices) add(door deviceDoor, in *ingest.Door) {
	d.open = append(d.open, door)
	in.Show(door.Figures)
}

func (d *devices) run(ctx context.Context) error {
	ctx = health.NewContext(ctx, d.health, healthRole)
	var running sync.WaitGroup
	for _, door := range d.open {
		running.Go(func() { door.Run(ctx) })
	}
	running.Wait()
	return nil
}

func (d *devices) close() {
	for _, door := range d.open {
		door.Close()
	}
}

// MQTTAddr is the address of the MQTT door, nil when it is shut.
func (s *Sidecar) MQTTAddr() net.Addr {
	if s.devices.mqtt == nil {
		return nil
	}
	return s.devices.mqtt.Addr()
}

// SyslogAddrs are the addresses of the syslog door, those for datagrams first.
func (s *Sidecar) SyslogAddrs() []net.Addr {
	if s.devices.syslog == nil {
		return nil
	}
	return s.devices.syslog.Addrs()
}

// barrier returns commit.Barrier for inputs that save their own read position.
func barrier(sp *spool.Spool) func(context.Context) error {
	return func(ctx context.Context) error { return commit.Barrier(ctx, sp) }
}
