package bench

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

// BenchmarkWANToMosquitto drains a backlog at QoS 1 to a mosquitto, from a sidecar and from a mosquitto bridge. The core has
// its default Receive Maximum of 20, or a high one. The readings of 40 devices are in the 4 queues of a topic, or as the worst case in one.
//
// The bridge of mosquitto 2.0.11 ignores its window and the server's Receive Maximum: each acknowledgement releases up
// to 20 messages. To compare with a bridge that keeps to them, put a later release first in PATH.
func BenchmarkWANToMosquitto(b *testing.B) {
	p, all := buildPrograms(b), readings()
	sidecar := func(version string, devices int) func(*testing.B, string, []string) {
		return func(b *testing.B, relay string, bodies []string) {
			fillSidecarByKey(b, p, fmt.Sprintf(`kind: mqtt, rate: 1GiB, url: "mqtt://%s", mqtt_version: %q`, relay, version), bodies, devices)
		}
	}
	bridge := func(version string) func(*testing.B, string, []string) {
		return func(b *testing.B, relay string, bodies []string) { fillBridge(b, relay, version, bodies) }
	}
	const high = "max_inflight_messages 10000"
	for _, c := range []struct {
		name, core string
		backlog    int
		fill       func(b *testing.B, relay string, bodies []string)
	}{
		{"bridge-3.1.1", "", 100_000, bridge("mqttv311")},
		{"sluice-3.1.1", "", 100_000, sidecar("3.1.1", 40)},
		{"bridge-5", "", 4000, bridge("mqttv50")},
		{"sluice-5", "", 4000, sidecar("auto", 40)},
		{"sluice-5-one-queue", "", 4000, sidecar("auto", 1)},
		{"bridge-5-high", high, 100_000, bridge("mqttv50")},
		{"sluice-5-high", high, 100_000, sidecar("auto", 40)},
	} {
		b.Run(c.name, func(b *testing.B) {
			var rates float64
			bodies := all[:c.backlog]
			for range b.N {
				relay, core := freeAddress(b), runMosquitto(b, "max_queued_messages 0\n"+c.core)
				c.fill(b, relay, bodies)
				received := countPublications(b, core)
				startLink(b, relay, core)
				rates += drainRate(b, len(bodies), func() int { return int(received.Load()) })
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(rates/float64(b.N), "msg/s")
		})
	}
}

// countPublications subscribes to all topics. It reads seldom and decodes nothing, so that it takes little of the cores.
func countPublications(b *testing.B, address string) *atomic.Int64 {
	conn, err := net.Dial("tcp", address)
	must(b, err)
	const connect, subscribe = "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00", "\x82\x06\x00\x01\x00\x01#\x00"
	_, err = io.WriteString(conn, connect+subscribe)
	must(b, err)
	in, received := bufio.NewReaderSize(conn, 1<<20), new(atomic.Int64)
	_, err = in.Discard(4 + 5) // CONNACK and SUBACK
	must(b, err)
	var reading sync.WaitGroup
	reading.Go(func() {
		for ; ; received.Add(1) {
			if in.Buffered() == 0 {
				time.Sleep(5 * time.Millisecond)
			}
			_, _ = in.ReadByte() // an error recurs below
			size, err := binary.ReadUvarint(in)
			if _, cut := in.Discard(int(size)); err != nil || cut != nil {
				return
			}
		}
	})
	b.Cleanup(func() {
		_ = conn.Close()
		reading.Wait()
	})
	return received
}

// runMosquitto starts Debian's mosquitto without persistence, and returns its address.
func runMosquitto(b *testing.B, settings string) string {
	address := freeAddress(b)
	runMosquittoAt(b, address, settings)
	return address
}

func runMosquittoAt(b *testing.B, address, settings string) process {
	program, err := exec.LookPath("mosquitto")
	must(b, err)
	dir := b.TempDir()
	host, port, _ := net.SplitHostPort(address)
	// Changing the user would cancel the signal that ends it with the benchmark.
	config := fmt.Appendf(nil, "listener %s %s\nallow_anonymous true\nuser root\n%s\n", port, host, settings)
	must(b, os.WriteFile(filepath.Join(dir, "config"), config, 0o600))
	return startServer(b, dir, address, program, "-c", "config")
}

// fillBridge starts a bridge whose remote server is unreachable, and sends it the bodies. Its settings only make room
// for the backlog, and shorten the wait for the first arrival.
func fillBridge(b *testing.B, remote, version string, bodies []string) {
	edge := connectMQTT(b, runMosquitto(b, strings.Join([]string{
		"max_queued_messages 0", "connection uplink", "address " + remote, "bridge_protocol_version " + version, "topic " + topic + " out 1", "restart_timeout 1",
	}, "\n")))
	for _, body := range bodies {
		awaitToken(b, edge.Publish(topic, 1, false, body))
	}
}

func connectMQTT(b *testing.B, address string) paho.Client {
	client := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + address))
	awaitToken(b, client.Connect())
	b.Cleanup(func() { client.Disconnect(0) })
	return client
}

func awaitToken(b *testing.B, t paho.Token) {
	if !t.WaitTimeout(time.Minute) {
		b.Fatal("mosquitto does not respond")
	}
	must(b, t.Error())
}
