//go:build interop

package bench

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/test/harness"
)

// startMosquitto starts Debian's mosquitto without persistence.
func startMosquitto(b *testing.B) runningServer {
	program, err := exec.LookPath("mosquitto")
	must(b, err)
	dir, port := b.TempDir(), harness.FreePortTB(b)
	// Changing the user would cancel the signal that ends it with the benchmark.
	config := fmt.Appendf(nil, "listener %d 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\nuser root\n", port)
	must(b, os.WriteFile(filepath.Join(dir, "config"), config, 0o600))
	address := fmt.Sprintf("127.0.0.1:%d", port)
	return runningServer{process: startServer(b, dir, address, program, "-c", "config"), address: address}
}

func (l load) publish(b *testing.B, s *runningServer, messages int) result {
	var clients errgroup.Group
	each, began := messages/l.conns+1, time.Now()
	for n := range l.conns {
		clients.Go(func() error { return l.runMQTTClient(s.address, n, each) })
	}
	must(b, clients.Wait())
	return result{rate: float64(each*l.conns) / time.Since(began).Seconds()}
}

// An mqttClient is a minimal MQTT 3.1.1 client. It writes only when it has nothing left to read.
type mqttClient struct {
	conn net.Conn
	in   *bufio.Reader
	out  []byte
	body []byte // of the last packet that was read
}

// runMQTTClient publishes count messages at QoS 1. In a load with subscribers it also receives them,
// and a message is in flight until it has come back.
func (l load) runMQTTClient(address string, number, count int) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	c, topic := mqttClient{conn: conn, in: bufio.NewReaderSize(conn, 32<<10)}, fmt.Sprintf("%s/%d", l.name, number)
	if err := errors.Join(conn.SetDeadline(time.Now().Add(harness.Patience)), c.connect(l.kind, topic)); err != nil {
		return err
	}
	idAt := 2 + len(topic)
	publish := append(appendMQTTString(nil, topic), bytes.Repeat([]byte("x"), 2+bodyBytes)...)
	sent, acknowledged, received := 0, 0, 0
	if l.kind == publishes {
		received = count
	}
	for min(acknowledged, received) < count {
		for ; sent < min(count, min(acknowledged, received)+l.inFlight); sent++ {
			binary.BigEndian.PutUint16(publish[idAt:], uint16(sent%65535+1))
			c.send(0x32, publish)
		}
		switch first, err := c.read(); {
		case err != nil:
			return err
		case first == 0x40:
			acknowledged++
		case first == 0x32 && len(c.body) == len(publish):
			received++
			c.send(0x40, c.body[idAt:idAt+2])
		default:
			return fmt.Errorf("unexpected MQTT packet %#x", first)
		}
	}
	return c.disconnect()
}

// disconnect waits until the server closes the connection. It has then read all acknowledgements, so the
// next run in a persistent session gets no redeliveries.
func (c *mqttClient) disconnect() error {
	c.send(0xe0, nil)
	if err := c.flush(); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, c.in)
	return err
}

// connect starts a session whose client id is topic. In a load with subscribers it subscribes to topic.
func (c *mqttClient) connect(kind loadKind, topic string) error {
	head := []byte("\x00\x04MQTT\x04\x02\x00\x3c")
	if kind == persistentEchoes {
		head[7] = 0 // the Clean Session flag
	}
	c.send(0x10, appendMQTTString(head, topic))
	if err := c.expect(0x20, 0); err != nil || kind == publishes {
		return err
	}
	c.send(0x82, append(appendMQTTString([]byte{0, 1}, topic), 1))
	return c.expect(0x90, 1)
}

// expect reads a packet and checks its first and last byte.
func (c *mqttClient) expect(first, last byte) error {
	got, err := c.read()
	if err == nil && (got != first || !bytes.HasSuffix(c.body, []byte{last})) {
		err = fmt.Errorf("got MQTT packet %#x %x, want %#x with code %d", got, c.body, first, last)
	}
	return err
}

func (c *mqttClient) send(first byte, body []byte) {
	c.out = append(binary.AppendUvarint(append(c.out, first), uint64(len(body))), body...)
}

func (c *mqttClient) flush() (err error) {
	if len(c.out) > 0 {
		_, err = c.conn.Write(c.out)
		c.out = c.out[:0]
	}
	return err
}

func (c *mqttClient) read() (first byte, err error) {
	if c.in.Buffered() == 0 {
		if err := c.flush(); err != nil {
			return 0, err
		}
	}
	if first, err = c.in.ReadByte(); err != nil {
		return 0, err
	}
	size, err := binary.ReadUvarint(c.in)
	if err != nil {
		return 0, err
	}
	c.body = append(c.body[:0], make([]byte, size)...)
	_, err = io.ReadFull(c.in, c.body)
	return first, err
}

func appendMQTTString(dst []byte, text string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(text))), text...)
}
