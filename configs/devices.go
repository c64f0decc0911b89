package configs

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/internal/text/keynames"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sidecar/tail"
	"github.com/sluicemq/sluice/sockets"
)

// MQTTDoor is an MQTT 3.1.1 and 5 server.
type MQTTDoor struct {
	// Listen address: `host:port`, or `unix:/path` for a socket that the sidecar's user and group can open.
	Listen string `koanf:"listen" format:"path"`
	// With a certificate, the listener accepts TLS only.
	TLS TLS `koanf:"tls"`
	// The local topics in which published messages are stored. The first mapping whose filter matches applies.
	Routes []MQTTRoute `koanf:"topic_map" default:"[{filter: '#', topic: mqtt}]" reload:"live" explicit:"to use the default mapping, write it out"`
	// Local topics that are published to MQTT subscribers.
	Feeds []MQTTFeed `koanf:"feeds"`
	// Largest PUBLISH packet. It also applies to SUBSCRIBE and UNSUBSCRIBE, which may always have 72 KiB.
	MaxPacket Size `koanf:"max_packet" default:"1MiB"`
	// Limit on connections, and on stored sessions of disconnected clients. Beyond it, the session that has been
	// disconnected longest is deleted.
	MaxConnections int64 `koanf:"max_connections" default:"1024"`
	// Total size of retained messages. 0 means 16 MiB, or half of `max_queued` if that is less.
	MaxRetained Size `koanf:"max_retained" default:"0"`
	// Total size of messages queued for subscribers. At least twice `max_packet` and twice `max_retained`.
	MaxQueued Size `koanf:"max_queued" default:"32MiB"`
	// The longest time that the session of a disconnected client is kept. 0 means as long as the client asks, which
	// under MQTT 3 is without a limit.
	SessionExpiry Duration `koanf:"session_expiry" default:"0s"`
	// Rate limits. 0 means no limit.
	Limits Limits `koanf:"limits" reload:"live" overlay:"true"`
	// Users that may connect. An empty list allows everyone on this host, unless there is a `password_file`.
	Users []DoorUser `koanf:"users" reload:"live" explicit:"write [] to allow everyone"`
	// A password file of mosquitto, with further users that may connect.
	PasswordFile string `koanf:"password_file" format:"path" file:"true" reload:"live" explicit:"give it an empty value to do without it"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// An MQTTRoute stores the MQTT topics that match its filter in a local topic.
type MQTTRoute struct {
	// MQTT topic filter.
	Filter string `koanf:"filter"`
	// Local topic to store in.
	Topic string `koanf:"topic"`
}

// An MQTTFeed publishes what other doors or the downlink store in a local topic.
type MQTTFeed struct {
	// Local topic to read.
	Topic string `koanf:"topic"`
	// MQTT topic to publish to.
	Publish string `koanf:"publish"`
}

// SyslogDoor takes syslog. Without any address it is shut.
type SyslogDoor struct {
	// UDP listen address.
	UDP string `koanf:"udp"`
	// TCP listen address.
	TCP string `koanf:"tcp"`
	// Path of a datagram socket, such as /dev/log.
	Unix string `koanf:"unix" format:"path"`
	// With a certificate, `tcp` accepts TLS only.
	TLS TLS `koanf:"tls"`
	// Local topic to store in.
	Topic string `koanf:"topic" default:"syslog"`
	// Longer lines are truncated.
	MaxMessage Size `koanf:"max_message" default:"64KiB"`
	// Limit on TCP connections.
	MaxConnections int64 `koanf:"max_connections" default:"256"`
	// Total size of lines waiting to be stored.
	BufferBytes Size `koanf:"buffer_bytes" default:"8MiB"`
	// Number of lines waiting to be stored.
	BufferMessages int64 `koanf:"buffer_messages" default:"32768"`
	// Rate limits. 0 means no limit.
	Limits Limits `koanf:"limits" reload:"live"`
}

// TailDoor follows log files. Without any it is shut.
type TailDoor struct {
	// Files to follow. A file belongs to the first entry that matches it.
	Files []TailFiles `koanf:"files"`
	// Largest message made from a line.
	MaxLine Size `koanf:"max_line" default:"64KiB"`
	// Files that are kept open. Further files are opened for each read.
	MaxFiles int64 `koanf:"max_files" default:"1024"`
	// Time between scans for changes that inotify does not report.
	Poll Duration `koanf:"poll" default:"10s"`
	// Rate limits. 0 means no limit. The per-client limits must stay 0 here.
	Limits Limits `koanf:"limits" reload:"live" overlay:"true"`
}

// TailFiles are files whose lines go into one topic.
type TailFiles struct {
	// Absolute paths, which may contain `*`, `?` and `[a-z]`, but not `**`.
	Paths []string `koanf:"paths" format:"path"`
	// Local topic to store in. Required.
	Topic string `koanf:"topic"`
	// Where reading starts when a pattern is first used. `end` skips the complete lines that exist at that time.
	From string `koanf:"from" default:"beginning" oneof:"beginning,end"`
	// Log format: plain text, CRI (containerd and CRI-O), or Docker's json-file driver.
	Format string `koanf:"format" default:"text" oneof:"text,cri,docker"`
	// Regular expression for the first line of a message. The lines after a match are joined to it.
	MultilineStart string `koanf:"multiline_start"`
	// How long a multi-line message waits for another line.
	MultilineTimeout Duration `koanf:"multiline_timeout" default:"2s"`
}

// deviceDoors checks the doors for MQTT, syslog and files, and tells whether any is open.
func (k *checker) deviceDoors(d *Doors) (anyOpen bool) {
	for _, door := range []struct {
		key, opener string
		open        bool
		check       func(key string, d *Doors)
	}{
		{"sidecar.inputs.mqtt", "listen", d.MQTT.Listen != "", k.mqttDoor},
		{"sidecar.inputs.syslog", "udp, tcp or unix", d.Syslog.UDP+d.Syslog.TCP+d.Syslog.Unix != "", k.syslogDoor},
		{"sidecar.inputs.tail", "files", len(d.Tail.Files) > 0, k.tailDoor},
	} {
		if door.open {
			anyOpen = true
			door.check(door.key, d)
		} else if stray := k.strayKey(door.key); stray != "" {
			k.failf(stray, "has no effect while the input is disabled; set %s", door.opener)
		}
	}
	return anyOpen
}

// strayKey returns a key of a shut door that differs from its default, unless the door was shut
// in so many words.
func (k *checker) strayKey(door string) string {
	given := false
	for key := range k.c.origins {
		if name, below := strings.CutPrefix(key, door+"."); below && k.c.given(key) {
			given = true
			if listen.IsKey(key) || name == "files" {
				return ""
			}
		}
	}
	if !given { // as in the defaults, which are checked too
		return ""
	}
	if defaults, err := (Loader{}).Load(); err == nil {
		for _, key := range keynames.AllCurrent(Diff(defaults, k.c).Keys()) {
			if strings.HasPrefix(key, door+".") {
				return key
			}
		}
	}
	return ""
}

func (k *checker) mqttDoor(key string, doors *Doors) {
	d := &doors.MQTT
	k.tls(key+".tls", d.TLS)
	for i, r := range d.Routes {
		at := fmt.Sprintf("%s.topic_map[%d]", key, i)
		if err := mqtt.Route(r).Check(); k.ordinaryTopic(at+".topic", r.Topic) && err != nil {
			k.failf(at+".filter", "%v", err)
		}
		if j := slices.IndexFunc(d.Routes[:i], func(before MQTTRoute) bool { return mqtt.Route(before).Covers(r.Filter) }); j >= 0 {
			k.failf(at+".filter", "is never reached: the earlier filter %q matches all its topics", d.Routes[j].Filter)
		}
	}
	for i, f := range d.Feeds {
		at := fmt.Sprintf("%s.feeds[%d]", key, i)
		if err := mqtt.Feed(f).Check(); k.ordinaryTopic(at+".topic", f.Topic) && err != nil {
			k.failf(at+".publish", "%v", err)
		}
		if slices.ContainsFunc(d.Feeds[:i], func(before MQTTFeed) bool { return before.Topic == f.Topic }) {
			k.failf(at+".topic", "%s already has a feed", f.Topic)
		}
	}
	inRange(k, key+".max_packet", d.MaxPacket, 1<<10, MaxMessageSize)
	inRange(k, key+".max_connections", d.MaxConnections, 1, 1<<20)
	if d.MaxRetained != 0 {
		inRange(k, key+".max_retained", d.MaxRetained, 1<<10, 256<<20)
	}
	inRange(k, key+".max_queued", d.MaxQueued, 2*max(d.MaxPacket, d.MaxRetained), 1<<30) // one subscriber has half of it
	if d.SessionExpiry != 0 {
		inRange(k, key+".session_expiry", d.SessionExpiry, Duration(time.Second), Duration(87600*time.Hour))
	}
	k.limits(key, d.Limits)
	k.doorUsers(key, d.Users, d.Limits)
}

func (k *checker) syslogDoor(key string, doors *Doors) {
	d := &doors.Syslog
	if d.TCP == "" && d.TLS != (TLS{}) {
		k.failf(key+".tls", "has no effect without tcp")
	}
	k.tls(key+".tls", d.TLS)
	k.ordinaryTopic(key+".topic", d.Topic)
	k.lineLength(key+".max_message", d.MaxMessage)
	inRange(k, key+".max_connections", d.MaxConnections, 1, 1<<20)
	inRange(k, key+".buffer_bytes", d.BufferBytes, 2*d.MaxMessage, 1<<30)
	inRange(k, key+".buffer_messages", d.BufferMessages, 2, 1<<24)
	k.limits(key, d.Limits)
}

func (k *checker) tailDoor(key string, doors *Doors) {
	d := &doors.Tail
	for i, f := range d.Files {
		at := fmt.Sprintf("%s.files[%d]", key, i)
		if len(f.Paths) == 0 {
			k.failf(at+".paths", "want at least one path")
		}
		if err := (tail.Source{Paths: f.Paths, Topic: f.Topic}).Check(); k.ordinaryTopic(at+".topic", f.Topic) && err != nil {
			k.failf(at+".paths", "%v", err)
		}
		if _, err := regexp.Compile(f.MultilineStart); err != nil {
			k.failf(at+".multiline_start", "%v", err)
		}
		if f.MultilineTimeout != 0 { // 0 is the default
			inRange(k, at+".multiline_timeout", f.MultilineTimeout, Duration(100*time.Millisecond), Duration(time.Minute))
		}
	}
	k.lineLength(key+".max_line", d.MaxLine)
	inRange(k, key+".max_files", d.MaxFiles, 4, 1<<16)
	inRange(k, key+".poll", d.Poll, Duration(100*time.Millisecond), Duration(time.Hour))
	if k.limits(key, d.Limits); d.Limits.ClientMessages != 0 || d.Limits.ClientBytes != 0 {
		k.failf(key+".limits", "per-client limits do not apply to files; use messages and bytes")
	}
}

func (k *checker) lineLength(key string, n Size) {
	if most := k.c.Sidecar.MaxMessage; n < 480 || n > most {
		k.clash(key, "sidecar.max_message", "want 480 bytes up to sidecar.max_message (%s), have %s", most, n)
	}
}

func (k *checker) socketPath(key, path string) {
	if !filepath.IsAbs(path) || len(path) > sockets.MaxPath {
		k.failf(key, "want an absolute path of at most %d bytes, have %q", sockets.MaxPath, path)
	}
}

func inRange[T ~int64](k *checker, key string, have, least, most T) {
	if have < least || have > most {
		k.failf(key, "want %v to %v, have %v", least, most, have)
	}
}
