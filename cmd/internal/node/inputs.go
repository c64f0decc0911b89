package node

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/internal/text/passwd"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sidecar/syslog"
	"github.com/sluicemq/sluice/sidecar/tail"
	"github.com/sluicemq/sluice/sockets"
)

// An input has the keys that all doors (inputs) treat alike, and the functions that differ.
type input struct {
	name   string // below sidecar.inputs, and in ingest.Settings
	limits configs.Limits
	users  []configs.DoorUser
	unix   configs.UnixSocket
	tls    configs.TLS

	configure func(*Node, *sidecar.Options, *configs.Doors, *tls.Config)
	port      func(*sidecar.Sidecar, listen.Network) string // returns the bound TCP or UDP address
}

func (in input) section() string { return "sidecar.inputs." + in.name }

// inputsOf returns all inputs, enabled or not.
func inputsOf(d *configs.Doors) []input {
	return []input{
		{name: "rocketmq", limits: d.RocketMQ.Limits, users: d.RocketMQ.Users, unix: d.RocketMQ.Unix, tls: d.RocketMQ.TLS, configure: configureRocketMQ, port: rocketMQPort},
		{name: "http", limits: d.HTTP.Limits, users: d.HTTP.Users, unix: d.HTTP.Unix, tls: d.HTTP.TLS, configure: configureHTTP, port: httpPort},
		{name: "mqtt", limits: d.MQTT.Limits, users: d.MQTT.Users, tls: d.MQTT.TLS, configure: configureMQTT, port: mqttPort},
		{name: "syslog", limits: d.Syslog.Limits, tls: d.Syslog.TLS, configure: configureSyslog, port: syslogPort},
		{name: "tail", limits: d.Tail.Limits, configure: configureTail},
	}
}

// setInputOptions fills in the options of the sidecar's inputs and loads their certificates.
func (n *Node) setInputOptions(o *sidecar.Options, d *configs.Doors) error {
	for _, in := range inputsOf(d) {
		tlsConfig, err := n.certs.ServerConfig(in.tls)
		if err != nil {
			return err
		}
		in.configure(n, o, d, tlsConfig)
	}
	return nil
}

// addInputListeners records the addresses that the sidecar has bound.
func (n *Node) addInputListeners(s *sidecar.Sidecar, c *configs.Config) {
	for _, l := range listen.Inputs(c) {
		for _, in := range inputsOf(&c.Sidecar.Doors) {
			if in.section() == l.Section && !l.Network.IsUnix() {
				l.Address = in.port(s, l.Network)
			}
		}
		n.addListener(ListenerName(l.Name), l.Address)
	}
}

// ingestSettings returns the users, peer allowlists and rate limits of each input.
func ingestSettings(c *configs.Config, rules *hostRules) (_ ingest.Settings, err error) {
	all := ingest.Settings{}
	for _, in := range inputsOf(&c.Sidecar.Doors) {
		settings := inputSettings(in.limits, in.users)
		settings.RelayPaths = c.Sidecar.Doors.HTTP.RelayPaths // every input can carry a relayed request
		settings.OtherHosts = rules.of(in.section())
		if in.name == "http" {
			settings.RelayTopic = c.Sidecar.Doors.HTTP.RelayTopic
		}
		if path := c.Sidecar.Doors.MQTT.PasswordFile; in.name == "mqtt" && path != "" {
			if err := addHashedUsers(settings.Users, path); err != nil {
				return nil, fmt.Errorf("%s.password_file: %w", in.section(), err)
			}
		}
		settings.Peers, err = sockets.NewCircle(in.unix.Users, in.unix.Groups)
		if err != nil {
			return nil, fmt.Errorf("%s.unix: %w", in.section(), err)
		}
		all[in.name] = settings
	}
	return all, nil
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

// addHashedUsers adds the users of a password file. One that is listed without a password keeps its rates.
func addHashedUsers(users map[string]ingest.User, path string) error {
	hashes, err := passwd.ReadFile(path)
	if err != nil {
		return err
	}
	for name, hash := range hashes {
		if users[name].Password != "" {
			return fmt.Errorf("user %q has a password in %s, and another in users", name, path)
		}
		users[name] = ingest.User{Password: hash, Rate: users[name].Rate}
	}
	return nil
}

func unixSocket(s configs.UnixSocket) sidecar.UnixSocket {
	return sidecar.UnixSocket{Path: s.Path, Mode: s.FileMode()}
}

func configureRocketMQ(n *Node, o *sidecar.Options, d *configs.Doors, tlsConfig *tls.Config) {
	o.RocketMQ = sidecar.RocketMQDoor{
		Listen: d.RocketMQ.Listen, Unix: unixSocket(d.RocketMQ.Unix), Advertise: n.routeAddress(d.RocketMQ.Advertise, d.RocketMQ.TLS),
		TLS: tlsConfig, TLSOnly: d.RocketMQ.TLS.RejectsPlainText(), OtherHosts: n.hostRules.of("sidecar.inputs.rocketmq"),
	}
}

func rocketMQPort(s *sidecar.Sidecar, _ listen.Network) string { return s.RocketMQAddr().String() }

func configureHTTP(n *Node, o *sidecar.Options, d *configs.Doors, tlsConfig *tls.Config) {
	o.HTTP = sidecar.HTTPDoor{Listen: d.HTTP.Listen, Unix: unixSocket(d.HTTP.Unix), MaxBody: int64(d.HTTP.MaxBody), TLS: tlsConfig}
	o.HTTPHosts, o.Console, o.Values = d.HTTP.AllowedHosts, n.sidecarConsole(&d.HTTP), n.options.Loader.Values
}

func httpPort(s *sidecar.Sidecar, _ listen.Network) string { return s.HTTPAddr() }

func configureMQTT(_ *Node, o *sidecar.Options, d *configs.Doors, tlsConfig *tls.Config) {
	o.MQTT = mqttOptions(&d.MQTT)
	o.MQTT.TLS = tlsConfig
}

func mqttPort(s *sidecar.Sidecar, _ listen.Network) string { return s.MQTTAddr().String() }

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

func configureSyslog(_ *Node, o *sidecar.Options, doors *configs.Doors, tlsConfig *tls.Config) {
	d := &doors.Syslog
	o.Syslog = syslog.Options{
		Topic: d.Topic, MaxMessage: int(d.MaxMessage), MaxConnections: int(d.MaxConnections),
		BufferBytes: int(d.BufferBytes), BufferMessages: int(d.BufferMessages), TLS: tlsConfig,
	}
	if d.UDP != "" {
		o.Syslog.Datagrams = append(o.Syslog.Datagrams, d.UDP)
	}
	if d.Unix != "" {
		o.Syslog.Datagrams = append(o.Syslog.Datagrams, sockets.UnixPrefix+d.Unix)
	}
	if d.TCP != "" {
		o.Syslog.Streams = append(o.Syslog.Streams, d.TCP)
	}
}

func syslogPort(s *sidecar.Sidecar, network listen.Network) string {
	for _, addr := range s.SyslogAddrs() {
		if addr.Network() == string(network) {
			return addr.String()
		}
	}
	return ""
}

func configureTail(_ *Node, o *sidecar.Options, doors *configs.Doors, _ *tls.Config) {
	d := &doors.Tail
	o.Tail = tail.Options{MaxLine: int(d.MaxLine), MaxFiles: int(d.MaxFiles), Poll: time.Duration(d.Poll)}
	for _, f := range d.Files {
		s := tail.Source{
			Paths: f.Paths, Topic: f.Topic, FromEnd: f.From == "end",
			Format: tail.Format(f.Format), MultilineTimeout: time.Duration(f.MultilineTimeout),
		}
		if f.MultilineStart != "" {
			s.MultilineStart = regexp.MustCompile(f.MultilineStart) // checked with the configuration
		}
		o.Tail.Sources = append(o.Tail.Sources, s)
	}
}
