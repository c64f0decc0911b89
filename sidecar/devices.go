package sidecar

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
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
	mqtt     *mqtt.Door
	mqttPort net.Listener
	syslog   *syslog.Door
	open     []deviceDoor
	health   *health.Registry
}

type deviceDoor interface {
	Run(context.Context)
	Close()
	Figures() ingest.Figures
}

// A deviceInput declares one of these inputs.
type deviceInput struct {
	name, title        string // in ingest.Settings; in errors
	enabled            bool
	streams, datagrams []string // its addresses
	open               func(*Sidecar, *Options, *spool.Spool, *ingest.Door) (deviceDoor, error)
}

func deviceInputs(o *Options) []deviceInput {
	return []deviceInput{
		{"mqtt", "MQTT", o.MQTT.Listen != "", []string{o.MQTT.Listen}, nil, openMQTT},
		{"syslog", "syslog", len(o.Syslog.Streams)+len(o.Syslog.Datagrams) > 0, o.Syslog.Streams, o.Syslog.Datagrams, openSyslog},
		{"tail", "tail", len(o.Tail.Sources) > 0, nil, nil, openTail},
	}
}

// bindMQTT precedes the other ports. A script that waits for one of those may then start MQTT clients, which give up at
// a refused connection.
func (d *devices) bindMQTT(o *Options) (err error) {
	if o.MQTT.Listen == "" {
		return nil
	}
	d.mqttPort, err = o.Sockets.Listen(o.MQTT.Listen)
	if err != nil {
		return fmt.Errorf("open the MQTT input: %w", err)
	}
	return nil
}

// openDevices leaves what it has opened to close, after an error too.
func (s *Sidecar) openDevices(o Options, sp *spool.Spool) error {
	s.devices.health = o.Health
	for _, input := range deviceInputs(&o) {
		if !input.enabled {
			continue
		}
		in := s.ingest.Door(input.name)
		door, err := input.open(s, &o, sp, in)
		if err != nil {
			return fmt.Errorf("open the %s input: %w", input.title, err)
		}
		s.devices.open = append(s.devices.open, door)
		in.Show(door.Figures)
	}
	return nil
}

func openMQTT(s *Sidecar, o *Options, sp *spool.Spool, in *ingest.Door) (_ deviceDoor, err error) {
	m := o.MQTT
	m.Ingest, m.Topics, m.Sockets, m.Dir, m.Budget, m.Logger = in, s.ingest, o.Sockets, filepath.Join(o.Dir, "config"), o.Budget, o.Logger
	m.FS, m.Suspended, m.Skipped, m.Absent, m.Log = cmp.Or(m.FS, o.FS), sp.Suspended, in.Skipped, in, s.mqttLog(sp)
	m.Listener, m.Commands, m.Settings = s.devices.mqttPort, s.commands, o.settings().mqtt(s.router.Edge.ID())
	m.Expiry, m.Reply, m.Readable = s.expiry, in.Reply, in.HasReadRight
	m.Age = func(logOffset int64) time.Duration { return s.router.Streams.Age(logOffset).Certain }
	m.Confirm = func(ctx context.Context, topic string, at ingest.Stored) bool {
		return s.router.Streams.Confirm(ctx, sp.Queue(topic, at.QueueID), at.QueueOffset, at.QueueOffset+1, time.Now().Add(confirmWithin))
	}
	s.devices.mqtt, err = mqtt.New(m)
	return s.devices.mqtt, err
}

func openSyslog(s *Sidecar, o *Options, _ *spool.Spool, in *ingest.Door) (_ deviceDoor, err error) {
	l := o.Syslog
	l.Ingest, l.Sockets, l.Logger = in, o.Sockets, o.Logger
	l.Buffering = func(buffering bool) { s.router.Streams.SetBuffering("syslog", l.Topic, buffering) }
	s.devices.syslog, err = syslog.New(l)
	return s.devices.syslog, err
}

func openTail(_ *Sidecar, o *Options, sp *spool.Spool, in *ingest.Door) (deviceDoor, error) {
	t := o.Tail
	t.Ingest, t.Flush, t.Dir, t.FS, t.Logger = in, barrier(sp), filepath.Join(o.Dir, "config"), cmp.Or(t.FS, o.FS), o.Logger
	return tail.New(t)
}

// mqttLog lets the MQTT session store look for QoS 2 messages in the spool.
func (s *Sidecar) mqttLog(sp *spool.Spool) mqttstate.Log {
	return mqttstate.SpoolLog(sp, func(topic string) bool { return s.router.Streams.Policy(topic).Ack == protocol.LevelUpstream })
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
	if d.mqttPort != nil && d.mqtt == nil {
		_ = d.mqttPort.Close()
	}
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
