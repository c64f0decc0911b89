//go:build system && !race

package memory

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

var mqttLimits = []limit{
	{"MQTT packet", mib, "^DISCONNECT 0x95", func(t *testing.T, s server, n int) string {
		overhead := len(publish5("t", nil, 0)) - 2 // the fixed header does not count
		return session(t, s, "c", publish5("t", nil, n-overhead))
	}},
	{"MQTT topic", 1024, "^PUBACK 0x90", func(t *testing.T, s server, n int) string { return session(t, s, "c", publish5(xs(n), nil, 1)) }},
	{"MQTT topic levels", 32, "^PUBACK 0x90", func(t *testing.T, s server, n int) string {
		return session(t, s, "c", publish5(strings.Repeat("a/", n-1)+"a", nil, 1))
	}},
	{"MQTT client id", 256, "^CONNACK 0x85", func(t *testing.T, s server, n int) string { return session(t, s, xs(n), publish5("t", nil, 1)) }},
	{"MQTT user properties", 128, "^PUBACK 0x83", func(t *testing.T, s server, n int) string {
		return session(t, s, "c", publish5("t", bytes.Repeat(slices.Concat([]byte{0x26}, mqttString("k"), mqttString("v")), n), 1))
	}},
	{"MQTT topic alias", 32, "^DISCONNECT 0x94", func(t *testing.T, s server, n int) string {
		return session(t, s, "c", publish5("t", binary.BigEndian.AppendUint16([]byte{0x23}, uint16(n)), 1))
	}},
	{"MQTT subscriptions of a session", 20_000, "^SUBACK 0x97", func(t *testing.T, s server, n int) string {
		const perPacket = 500
		var packets [][]byte
		for from := 0; from < n; from += perPacket {
			packets = append(packets, subscribe5(from, min(from+perPacket, n)))
		}
		return session(t, s, "c", packets...)
	}},
	{"MQTT filters of a packet", 20_000, "^DISCONNECT 0x95", func(t *testing.T, s server, n int) string {
		return session(t, s, "c", subscribe5(0, n))
	}},
}

// subscribe5 returns a SUBSCRIBE of MQTT 5 for the filters with the numbers in [from, to).
func subscribe5(from, to int) []byte {
	content := []byte{0, 1, 0} // packet id, no properties
	for i := from; i < to; i++ {
		content = append(append(content, mqttString(fmt.Sprint("f/", i))...), 0)
	}
	return mqttPacket(0x82, content)
}

func mqttString(s string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...)
}

func connect5(id string) []byte {
	return mqttPacket(0x10, append([]byte("\x00\x04MQTT\x05\x02\x00\x00\x00"), mqttString(id)...))
}

// publish5 returns a PUBLISH of MQTT 5 with QoS 1.
func publish5(topic string, properties []byte, size int) []byte {
	return mqttPacket(0x32, slices.Concat(mqttString(topic), []byte{0, 1}, binary.AppendUvarint(nil, uint64(len(properties))), properties, make([]byte, size)))
}

// session connects with MQTT 5, sends packets, and returns the first response with a failure code.
func session(t *testing.T, s server, id string, packets ...[]byte) string {
	conn := dial(t, s.mqtt)
	defer func() { _ = conn.Close() }()
	send(t, conn, append(connect5(id), slices.Concat(packets...)...))
	in := bufio.NewReader(conn)
	for range 1 + len(packets) {
		name, code, err := readReason(in)
		if err != nil {
			return ended(err)
		}
		if code >= 0x80 {
			return fmt.Sprintf("%s %#x", name, code)
		}
	}
	return accepted
}

// readReason returns the type of the next packet and its last reason code.
func readReason(in *bufio.Reader) (name string, code byte, _ error) {
	first, _ := in.ReadByte()
	length, err := binary.ReadUvarint(in)
	if err != nil {
		return "", 0, err
	}
	content := make([]byte, length, length+1)
	if _, err := io.ReadFull(in, content); err != nil {
		return "", 0, err
	}
	switch content = append(content, 0); first { // an omitted code means success
	case 0x20:
		return "CONNACK", content[1], nil
	case 0x40:
		return "PUBACK", content[2], nil
	case 0x90:
		return "SUBACK", content[length-1], nil
	case 0xe0:
		return "DISCONNECT", content[0], nil
	}
	return fmt.Sprintf("packet %#x", first), 0xff, nil
}
