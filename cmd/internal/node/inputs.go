package node

import (
	"fmt"
	"regexp"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sidecar/syslog"
	"github.com/sluicemq/sluice/sidecar/tail"
	"github.com/sluicemq/sluice/sockets"
)

// setInputOptions fills in the options of the sidecar's doors (inputs) and loads their certificates.
func (n *Node) setInputOptions(o *sidecar.Options, d *configs.Doors) (err error) {
	o.RocketMQ = sidecar.RocketMQDoor{Listen: d.RocketMQ.Listen, Unix: unixSocket(d.RocketMQ.Unix), TLSOnly: d.RocketMQ.TLS.RejectsPlainText()}
	o.HTTP = sidecar.HTTPDoor{Listen: d.HTTP.Listen, Unix: unixSocket(d.HTTP.Unix), MaxBody: int64(d.HTTP.MaxBody)}
	o.HTTPHosts, o.Console = d.HTTP.AllowedHosts, n.sidecarConsole(&d.HTTP)
	o.MQTT, o.Syslog, o.Tail = mqttOptions(&d.MQTT), syslogOptions(&d.Syslog), tailOptions(&d.Tail)
	if o.RocketMQ.TLS, err = n.certs.serverConfig(d.RocketMQ.TLS); err != nil {
		return err
	}
	o.RocketMQ.Advertise = n.routeAddress(d.RocketMQ.Advertise, d.RocketMQ.TLS)
	if o.HTTP.TLS, err = n.certs.serverConfig(d.HTTP.TLS); err != nil {
		return err
	}
	if o.MQTT.TLS, err = n.certs.serverConfig(d.MQTT.TLS); err != nil {
		return err
	}
	o.Syslog.TLS, err = n.certs.serverConfig(d.Syslog.TLS)
	return err
}

// addInputListeners records the addresses that the sidecar has bound.
func (n *Node) addInputListeners(s *sidecar.Sidecar, d *configs.Doors) {
	if path := d.RocketMQ.Unix.Path; path != "" {
		n.addListener(SidecarRocketMQUnix, sockets.UnixPrefix+path)
	}
	if path := d.HTTP.Unix.Path; path != "" {
		n.addListener(SidecarHTTPUnix, sockets.UnixPrefix+path)
	}
	if addr := s.MQTTAddr(); addr != nil {
		n.addListener(SidecarMQTT, sockets.Address(addr))
	}
	for _, addr := range s.SyslogAddrs() {
		n.addListener(ListenerName(syslogPrefix+addr.Network()), sockets.Address(addr))
	}
	if d.RocketMQ.Listen != "" {
		n.addListener(SidecarRocketMQ, s.RocketMQAddr().String())
	}
	if d.HTTP.Listen != "" {
		n.addListener(SidecarHTTP, s.HTTPAddr())
	}
}

// ingestSettings returns the users, peer allowlists and rate limits of each input.
func ingestSettings(c *configs.Config) (ingest.Settings, error) {
	d := &c.Sidecar.Doors
	settings := ingest.Settings{
		"rocketmq": inputSettings(d.RocketMQ.Limits, d.RocketMQ.Users),
		"http":     inputSettings(d.HTTP.Limits, d.HTTP.Users),
		"mqtt":     inputSettings(d.MQTT.Limits, d.MQTT.Users),
		"syslog":   inputSettings(d.Syslog.Limits, nil),
		"tail":     inputSettings(d.Tail.Limits, nil),
	}
	for name, socket := range map[string]configs.UnixSocket{"rocketmq": d.RocketMQ.Unix, "http": d.HTTP.Unix} {
		peers, err := sockets.NewCircle(socket.Users, socket.Groups)
		if err != nil {
			return nil, fmt.Errorf("sidecar.doors.%s.unix: %w", name, err)
		}
		input := settings[name]
		input.Peers = peers
		settings[name] = input
	}
	return settings, nil
}

func inputSettings(l configs.Limits, users []configs.DoorUser) ingest.DoorSettings {
	s := ingest.DoorSettings{Users: map[string]ingest.User{}, Limits: ingest.Limits{
		Door:   ingest.Rate{Messages: l.Messages, Bytes: int64(l.Bytes)},
		Client: ingest.Rate{Messages: l.ClientMessages, Bytes: int64(l.ClientBytes)},
	}}
	for _, u := range users {
		s.Users[u.User] = ingest.User{Password: u.Password, Rate: ingest.Rate{Messages: u.Messages, Bytes: int64(u.Bytes)}}
	}
	return s
}

func unixSocket(s configs.UnixSocket) sidecar.UnixSocket {
	return sidecar.UnixSocket{Path: s.Path, Mode: s.FileMode()}
}

func mqttOptions(d *configs.MQTTDoor) mqtt.Options {
	o := mqtt.Options{
		Listen: d.Listen, MaxPacket: int(d.MaxPacket), MaxConnections: int(d.MaxConnections),
		MaxRetained: int(d.MaxRetained), MaxQueued: int(d.MaxQueued), SessionExpiry: time.Duration(d.SessionExpiry),
	}
	for _, r := range d.Routes {
		o.Routes = append(o.Routes, mqtt.Route(r))
	}
	for _, f := range d.Feeds {
		o.Feeds = append(o.Feeds, mqtt.Feed(f))
	}
	return o
}

func syslogOptions(d *configs.SyslogDoor) syslog.Options {
	o := syslog.Options{
		Topic: d.Topic, MaxMessage: int(d.MaxMessage), MaxConnections: int(d.MaxConnections),
		BufferBytes: int(d.BufferBytes), BufferMessages: int(d.BufferMessages),
	}
	if d.UDP != "" {
		o.Datagrams = append(o.Datagrams, d.UDP)
	}
	if d.Unix != "" {
		o.Datagrams = append(o.Datagrams, sockets.UnixPrefix+d.Unix)
	}
	if d.TCP != "" {
		o.Streams = append(o.Streams, d.TCP)
	}
	return o
}

func tailOptions(d *configs.TailDoor) tail.Options {
	o := tail.Options{MaxLine: int(d.MaxLine), MaxFiles: int(d.MaxFiles), Poll: time.Duration(d.Poll)}
	for _, f := range d.Files {
		s := tail.Source{
			Paths: f.Paths, Topic: f.Topic, FromEnd: f.From == "end",
			Format: tail.Format(f.Format), MultilineTimeout: time.Duration(f.MultilineTimeout),
		}
		if f.MultilineStart != "" {
			s.MultilineStart = regexp.MustCompile(f.MultilineStart) // checked with the configuration
		}
		o.Sources = append(o.Sources, s)
	}
	return o
}
