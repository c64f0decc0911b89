package syslog

import (
	"bytes"
	"compress/zlib"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/sockets"
)

func deflated(level int, text string) string {
	var out bytes.Buffer
	w, _ := zlib.NewWriterLevel(&out, level)
	_, _ = io.WriteString(w, text)
	_ = w.Flush()
	return out.String()
}

// compressible is long enough that the faster levels compress it too.
var compressible = "<30>Mar  3 08:15:02 plc7 pump:" + strings.Repeat(" running", 40) + "\n"

// foreignSamples maps the first bytes of other protocols to a part of their names.
var foreignSamples = map[string]string{
	deflated(0, compressible):       "zlib",
	deflated(3, compressible):       "zlib",
	deflated(6, compressible):       "zlib",
	"z" + deflated(9, compressible): "zlib",

	"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03abc\n":             "gzip",
	"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03":              "TLS",
	"1 open 30 relp_version=0\ncommands=syslog\n":               "RELP",
	"1 open 31 \nrelp_version=0\ncommands=syslog\n":             "RELP",
	"2 syslog 5 <14>a\n":                                        "RELP",
	"POST /logs HTTP/1.1\r\nHost: edge\r\n\r\n<14>a\n":          "HTTP",
	"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n":                          "HTTP",
	"2W\x00\x00\x002" + "2J\x00\x00\x00\x01":                    "Beats",
	"\x93\xa7app.log\xceeeee\x81\xa3log\xa2hi":                  "Fluent",
	"\x92\xd9\x03app\x91\x92\xceeeee\x80":                       "Fluent",
	"\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00":              "MQTT",
	"\x00\x00\x00\x7a\x00\x00\x00\x76{\"code\":105}":            "remoting",
	"\x00\x01\x00\x7a\x00\x00\x00\x76{\"code\":10}":             "binary",
	`{"version":"1.1","host":"a","short_message":"b"}` + "\x00": "GELF",
	"\x1e\x0fabcdefgh\x00\x02{":                                 "GELF",
	"0\x26\x02\x01\x01\x04\x06public\xa0\x19":                   "binary", // SNMP
	"<\x001\x004\x00>\x00":                                      "UTF-16",
	"SSH-2.0-OpenSSH_9.2\r\n":                                   "SSH",
}

// ordinaryLines have no priority, or have binary data after one.
var ordinaryLines = []string{
	"a", "2W used", "x^2 is 4", "zx81 has booted", "caf\xe9 ferm\xe9", "\xc9tat: arr\xeat", "\x93quoted\x94", "\xd6\xd0\xce\xc4", "\ufeffmarked",
	"\x1b[31mrouge \xe9\x1b[0m", "\tat main", "8=FIX.4.2\x019=5\x01", "1 open 2 closed", "GET /index.html HTTP/1.1", "GET / HTTP/1.1 200 17",
	`{"host":"a","message":"b"}`, "<14>\x01\x02\xff\x1f\x8b", `<14>{"version":"1.1","host":"a","short_message":"b"}`,
}

func TestOtherProtocolsAreNamed(t *testing.T) {
	for sample, want := range foreignSamples {
		if got := foreignProtocol([]byte(sample)); !strings.Contains(got, want) {
			t.Errorf("%q is taken for %q, want %s", sample, got, want)
		}
		if newFrames(iotest.OneByteReader(strings.NewReader(sample)), 100, nil, nil).foreignOpening() == "" {
			t.Errorf("%q is accepted if it arrives byte by byte", sample)
		}
	}
}

// A stored block starts with a zero byte, so the first three bytes of such a stream are also an ordinary line.
func TestZlibWithAStoredBlockIsNamedByTheBytesThatFollow(t *testing.T) {
	const stream = "x^\x00\x06\x00\xf9\xff<14>a\n"
	if whole, start := foreignProtocol([]byte(stream)), foreignProtocol([]byte(stream[:3])); whole != "zlib" || start != "" {
		t.Errorf("the stream is taken for %q, and its start for %q", whole, start)
	}
}

func TestOrdinaryLinesAreAcceptedAnywhere(t *testing.T) {
	for _, line := range append(ordinaryLines, unparsed...) {
		for _, framed := range []string{line, line + "\n", line + "\x00" + line + "\x00", "\n" + line + "\n"} {
			if got := foreignProtocol([]byte(framed)) + new(lineFilter).foreign([]byte(line)); got != "" {
				t.Errorf("%q is taken for %s", framed, got)
			}
		}
	}
}

// dialIn runs an input on an in-memory network, and returns a function that connects to it and sends text.
func dialIn(t *testing.T, o Options) (*Door, *ingesttest.Engine, func(text string) net.Conn) {
	network := memnet.New()
	o.Sockets, o.Streams = sockets.SetOn(network), anyPort
	d, e := open(t, o)
	run(t, d)
	return d, e, func(text string) net.Conn {
		conn, err := network.Dial(t.Context(), d.Addrs()[0].String())
		if err != nil {
			t.Fatal(err)
		}
		writeLines(t, conn, nil)
		_, _ = io.WriteString(conn, text)
		synctest.Wait()
		return conn
	}
}

func TestForeignStreamsAreClosedCountedAndLogged(t *testing.T) {
	cert, key := fixture.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	for _, config := range []*tls.Config{nil, {Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}} {
		fixture.Bubble(t, func(t *testing.T) {
			var log strings.Builder
			d, e, dial := dialIn(t, Options{TLS: config, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			_ = dial("").Close() // a health check
			sent := int64(0)
			for sample, name := range foreignSamples {
				if config != nil && name == "TLS" {
					sample = "<14>in plain text\n"
				}
				_, _ = io.Copy(io.Discard, dial(sample))
				sent++
			}
			if n := d.Figures().Dropped[causeForeign]; n != sent || len(e.Stored()) > 0 || !strings.Contains(log.String(), "not syslog") {
				t.Errorf("%d of %d are counted, %q stored, and the log has %q", n, sent, ingesttest.Bodies(e.Stored()), &log)
			}
		})
	}
}

func TestForeignDatagramsAreDropped(t *testing.T) {
	d, e, gaps := openWithGaps(t, Options{Datagrams: anyPort})
	stop := run(t, d)
	send(t, d.Addrs()[0], deflated(6, compressible), "\x1e\x0fchunk", "caf\xe9")
	e.Expect(t, "caf\xe9")
	if stop(); d.Figures().Dropped[causeForeign] != 2 || gaps.lines[causeForeign] != 2 {
		t.Errorf("figures %+v, gaps %v", d.Figures(), gaps.lines)
	}
}

func TestBinaryDataInsideAStreamCostsNoOrdinaryLine(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, e, dial := dialIn(t, Options{})
		compressed, noise := "z"+deflated(9, compressible), make([]byte, 4096)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		counted := fmt.Sprintf("%d %s", len(compressed), compressed)
		dial(counted + "<14>a\n" + counted + "5 <14>b\x1f\x8b" + string(noise) + "\na plain line\nc\n")
		if e.Expect(t, "a", "b", "a plain line", "c"); d.Figures().Dropped[causeForeign] < 3 {
			t.Errorf("figures %+v", d.Figures())
		}
	})
}

func TestConnectionsBeyondTheLimitWaitDuringBackPressure(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, e, dial := dialIn(t, Options{BufferMessages: 2, MaxConnections: 2})
		e.Fail(protocol.Errorf(protocol.ServiceNotAvailable, "full"))
		for _, line := range numbered(20) {
			_ = dial(line + "\n").Close()
		}
		time.Sleep(time.Minute)
		e.Fail(nil)
		ingesttest.Await(t, "all lines", func() bool { return len(e.Stored()) == 20 })
		if n := d.Figures().TurnedAway; n != 0 {
			t.Errorf("%d connections were closed", n)
		}
	})
}

func FuzzForeign(f *testing.F) {
	for sample := range foreignSamples {
		f.Add([]byte(sample))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		foreignProtocol(data)
		new(lineFilter).foreign(data)
		line := append([]byte("<14>"), data...)
		if name := foreignProtocol(line) + newFrames(bytes.NewReader(line), 10, nil, nil).foreignOpening(); name != "" {
			t.Errorf("a line with a priority is taken for %s", name)
		}
	})
}
