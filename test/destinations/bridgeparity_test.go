//go:build interop

package destinations

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// aedes is the pinned server, which `make destinations` installs.
const aedes = "aedes/run"

// A listener is a subscriber of MQTT 3.1.1 with QoS 0.
type listener struct {
	t    *testing.T
	conn net.Conn

	mu       sync.Mutex
	lines    []string // "TOPIC PAYLOAD"
	retained map[string]string
}

func listen(t *testing.T, address string, filters ...string) *listener {
	conn, err := net.Dial("tcp", address)
	fixture.Must(t, err)
	l := &listener{t: t, conn: conn, retained: map[string]string{}}
	for _, request := range []packets.ControlPacket{
		&packets.ConnectPacket{FixedHeader: packets.FixedHeader{MessageType: packets.Connect}, ProtocolName: "MQTT", ProtocolVersion: 4, CleanSession: true},
		&packets.SubscribePacket{FixedHeader: packets.FixedHeader{MessageType: packets.Subscribe, Qos: 1}, MessageID: 1, Topics: filters, Qoss: make([]byte, len(filters))},
	} {
		fixture.Must(t, request.Write(conn))
		_, err := packets.ReadPacket(conn)
		fixture.Must(t, err)
	}
	var reading sync.WaitGroup
	reading.Go(l.read)
	t.Cleanup(func() {
		_ = conn.Close()
		reading.Wait()
	})
	return l
}

func (l *listener) read() {
	for packet, err := packets.ReadPacket(l.conn); err == nil; packet, err = packets.ReadPacket(l.conn) {
		if p, ok := packet.(*packets.PublishPacket); ok {
			l.mu.Lock()
			l.lines = append(l.lines, p.TopicName+" "+string(p.Payload))
			if p.Retain {
				l.retained[p.TopicName] = string(p.Payload)
			}
			l.mu.Unlock()
		}
	}
}

// upTo waits for a line, and returns all that have come.
func (l *listener) upTo(last string) (lines []string) {
	l.t.Helper()
	await(l.t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		lines = slices.Clone(l.lines)
		if !slices.Contains(lines, last) {
			return fmt.Errorf("%q is not among %q", last, lines)
		}
		return nil
	})
	return lines
}

func publish(t *testing.T, address, topic, payload string, flags ...string) {
	run(t, append([]string{"mosquitto_pub", "-h", "127.0.0.1", "-p", port(address), "-q", "1", "-t", topic, "-m", payload}, flags...)...)
}

// retainedAt returns the values that a new subscriber gets before a later message.
func retainedAt(t *testing.T, address string) map[string]string {
	l := listen(t, address, "plant/#", "cmd/#", "end")
	publish(t, address, "end", "end")
	l.upTo("end end")
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.retained)
}

// A bridgeOutcome is what the programs at both ends of a bridge have got.
type bridgeOutcome struct {
	readings, commands           []string
	atSite, atServer, afterReset map[string]string // retained values
}

// TestBridgeMatchesMosquitto sends the same messages through a sidecar and through a mosquitto bridge.
func TestBridgeMatchesMosquitto(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ server, version string }{{"mosquitto", "auto"}, {"mosquitto", "3.1.1"}, {"aedes", "auto"}} {
		t.Run(c.server+" "+c.version, func(t *testing.T) {
			t.Parallel()
			want := runBridge(t, c.server, "", nil)
			got := runBridge(t, c.server, c.version, &want)
			// The cut may repeat what was in flight, and mosquitto repeats the retained messages at each connection.
			after := slices.Index(got.commands, "cmd/plant7/mode full") + 1
			if !slices.Equal(firstCopies(got.readings), firstCopies(want.readings)) || !slices.Equal(firstCopies(got.commands), firstCopies(want.commands)) ||
				!slices.Equal(got.commands[after:], []string{"cmd/plant7/valve close", "cmd/plant7/valve end"}) {
				t.Errorf("got the readings %q and the commands %q; mosquitto gives %q and %q", got.readings, got.commands, want.readings, want.commands)
			}
		})
	}
}

func firstCopies(lines []string) (first []string) {
	for _, line := range lines {
		if !slices.Contains(first, line) {
			first = append(first, line)
		}
	}
	return first
}

// runBridge has an outage with messages at both ends, and then a server that loses its state. With want, the site is a
// sidecar, whose retained values must become the same. Otherwise it is mosquitto, with 3.1.1, since under MQTT 5 its session
// ends with the connection.
func runBridge(t *testing.T, serverKind, version string, want *bridgeOutcome) (got bridgeOutcome) {
	link, remote, local := new(breakableLink), harness.FreeAddr(t), harness.FreeAddr(t)
	via := link.start(t, remote)
	r := newRecipe(t, "mqtts://mqtt.example.com:8883", "mqtt://"+via, "127.0.0.1:1883", local)
	const open = "listener %s 127.0.0.1\nallow_anonymous true\nuser root\n"
	command := []string{aedes, port(remote)}
	if serverKind == "mosquitto" {
		command = []string{"mosquitto", "-c", r.write("server.conf", fmt.Sprintf(open, port(remote)))}
	}
	central := startServer(t, listens(remote), command...)
	historian := listen(t, remote, "plant/#")
	publish(t, remote, "cmd/plant7/mode", "eco", "-r")
	if want == nil {
		want = new(bridgeOutcome)
		startServer(t, listens(local), "mosquitto", "-c", r.write("site.conf", fmt.Sprintf(open+"connection plant7\naddress %s\nrestart_timeout 1 2\n"+
			"notifications false\ntry_private false\ntopic plant/# out 1\ntopic cmd/plant7/# in 1\n", port(local), via)))
	} else {
		r.startEdge("bridge.yaml", "--set", "sidecar.upstreams.central.mqtt_version="+version, "--set", "sidecar.upstreams.central.backoff.min=50ms")
	}
	valve := listen(t, local, "cmd/#")
	valve.upTo("cmd/plant7/mode eco")
	for _, name := range []string{"config", "door", "gone"} {
		publish(t, local, "plant/"+name, "first", "-r")
	}
	publish(t, remote, "cmd/plant7/limit", "7", "-r")
	historian.upTo("plant/gone first")
	valve.upTo("cmd/plant7/limit 7")

	link.down.Store(true)
	link.cut()
	publish(t, local, "plant/door", "open", "-r")
	publish(t, local, "plant/gone", "", "-r")
	publish(t, local, "plant/level", "21.5")
	publish(t, remote, "cmd/plant7/mode", "full", "-r")
	publish(t, remote, "cmd/plant7/valve", "close")
	link.down.Store(false)
	historian.upTo("plant/level 21.5")
	valve.upTo("cmd/plant7/valve close")
	publish(t, remote, "cmd/plant7/valve", "end")
	publish(t, local, "plant/level", "end")
	got.readings, got.commands = historian.upTo("plant/level end"), valve.upTo("cmd/plant7/valve end")

	got.atSite, got.atServer = awaitRetained(t, local, 4, want.atSite), awaitRetained(t, remote, 4, want.atServer)
	central.Kill()
	central.Start()
	got.afterReset = awaitRetained(t, remote, 2, want.afterReset)
	return got
}

// awaitRetained waits for a number of values, which must be those of want unless that is nil.
func awaitRetained(t *testing.T, address string, count int, want map[string]string) (got map[string]string) {
	t.Helper()
	await(t, func() error {
		got = retainedAt(t, address)
		if len(got) != count || want != nil && !maps.Equal(got, want) {
			return fmt.Errorf("got the retained values %q, want %d: %q", got, count, want)
		}
		return nil
	})
	return got
}

func TestDevicesKeepTheirLoginsAndGetOnlyTheirCommands(t *testing.T) {
	t.Parallel()
	remote, local, dir := harness.FreeAddr(t), harness.FreeAddr(t), t.TempDir()
	r := newRecipe(t, "mqtts://mqtt.example.com:8883", "mqtt://"+remote, "0.0.0.0:1883", local, "/etc/mosquitto", dir, "admin.secret", dir+"/admin.secret")
	fixture.WriteFile(t, dir+"/admin.secret", secret)
	fixture.WriteFile(t, dir+"/passwd", "valve:first\nstranger:second\n")
	run(t, "mosquitto_passwd", "-U", dir+"/passwd")
	r.startMosquitto(remote)
	e := r.startEdge("devices.yaml")
	for _, command := range []string{"user create valve --password-file " + dir + "/admin.secret", "acl grant valve Topic:valve-commands --actions sub"} {
		run(t, slices.Concat([]string{harness.Binary()}, strings.Fields(command), []string{"-c", r.dir + "/devices.yaml", "--data", e.data})...)
	}
	publish(t, remote, "cmd/plant7/pump/set", "start", "-r")
	publish(t, remote, "cmd/plant7/valve/set", "close", "-r")
	subscribe := func(user, password string) string {
		child := startServer(t, func() error { return nil }, "mosquitto_sub", "-h", "127.0.0.1", "-p", port(local), "-u", user, "-P", password, "-v", "-t", "#", "-C", "1")
		defer child.Kill()
		await(t, func() error {
			if !strings.HasSuffix(child.Output(), "\n") {
				return fmt.Errorf("%s gets nothing", user)
			}
			return nil
		})
		return child.Output()
	}
	const command = "cmd/plant7/valve/set close\n"
	if got := subscribe("valve", "first"); got != command {
		t.Errorf("got %q", got)
	}
	hash := strings.TrimPrefix(strings.Fields(readFile(t, dir+"/passwd"))[0], "valve:")
	for _, login := range [][2]string{{"valve", hash}, {"valve", secret}, {"stranger", "second"}} {
		if got := subscribe(login[0], login[1]); !strings.Contains(got, "Refused") {
			t.Errorf("%q gets %q", login, got)
		}
	}
	run(t, "mosquitto_passwd", "-b", dir+"/passwd", "valve", "changed")
	await(t, func() error {
		if got := subscribe("valve", "changed"); got != command {
			return fmt.Errorf("the new password gets %q", got)
		}
		return nil
	})
}
