package rocketmq

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// apacheConfig is the configuration of a fakeApache. The zero value is a 5.4.0 broker with its defaults.
type apacheConfig struct {
	release4  bool   // 4.9.7, which ignores timer properties
	timersOff bool   // timerWheelEnable=false
	maxBody   int    // maxMessageSize
	proxyType string // the topic's type as a proxy in front of the broker sees it; empty without a proxy
	failure   *protocol.Error
}

// fakeApache gives the responses of Apache's broker and proxy, which test/interop checks against the real ones.
type fakeApache struct {
	*clienttest.Broker
	cluster *clienttest.Cluster
	sender  *Driver

	mu     sync.Mutex
	config apacheConfig
	sends  int
	bytes  int // of their bodies
}

func startApache(t *testing.T, config apacheConfig) *fakeApache {
	t.Helper()
	a := &fakeApache{config: config}
	a.cluster = clienttest.NewOn(t, wrappedNetwork{memnet.New(), func(c net.Conn) net.Conn { return versionedConn{c, a} }}, 1, 1)
	a.Broker = a.cluster.Broker("broker-a")
	a.CreateTopic("orders", 1)
	for _, code := range []protocol.RequestCode{protocol.SendMessageV2, protocol.SendBatchMessage, protocol.GetMaxOffset} {
		a.cluster.Control(code, a.judge)
	}
	a.sender = rocketMQ(t, a.cluster, Options{})
	return a
}

func (a *fakeApache) configure(config apacheConfig) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.config = config
}

func (a *fakeApache) traffic() (sends, size int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sends, a.bytes
}

func (a *fakeApache) judge(r clienttest.Request) clienttest.Verdict {
	a.mu.Lock()
	defer a.mu.Unlock()
	var failure *protocol.Error
	if r.Command.RequestCode() != protocol.GetMaxOffset {
		a.sends, a.bytes = a.sends+1, a.bytes+len(r.Command.Body)
		failure = a.config.check(r.Command)
	} else if a.config.release4 {
		failure = &protocol.Error{Code: protocol.NoPermission, Remark: "this user may only publish"}
	}
	if failure == nil {
		return clienttest.Verdict{}
	}
	return clienttest.Refuse(failure.Code, failure.Remark)
}

// wrappedNetwork wraps each connection that it dials.
type wrappedNetwork struct {
	*memnet.Network
	wrap func(net.Conn) net.Conn
}

func (n wrappedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return n.wrap(c), nil
}

// versionedConn puts the version of 4.9.7 into binary response headers, where the test server always
// writes its own. With one request in flight, each read starts at a frame.
type versionedConn struct {
	net.Conn
	apache *fakeApache
}

func (c versionedConn) Read(p []byte) (int, error) {
	const codingAt, versionAt = 4, 11
	n, err := c.Conn.Read(p)
	c.apache.mu.Lock()
	defer c.apache.mu.Unlock()
	if c.apache.config.release4 && n >= versionAt+2 && protocol.Coding(p[codingAt]) == protocol.Binary {
		binary.BigEndian.PutUint16(p[versionAt:], 407)
	}
	return n, err
}

// check returns the error response to a send, or nil if it is stored.
func (c *apacheConfig) check(req *protocol.Command) *protocol.Error {
	fail := func(code protocol.ResponseCode, format string, args ...any) *protocol.Error {
		return &protocol.Error{Code: code, Remark: fmt.Sprintf(format, args...)}
	}
	var h protocol.SendMessageRequest
	if err := h.DecodeSend(req); err != nil {
		return fail(protocol.SystemError, "%v", err)
	}
	p, maxBody := message.ParseProperties(h.Properties), c.maxBody
	if maxBody == 0 {
		maxBody = 4 << 20
	}
	due, _ := strconv.ParseInt(p["TIMER_DELIVER_MS"], 10, 64)
	_, levelErr := strconv.ParseInt(p["DELAY"], 10, 32)
	switch actual := proxyTypeOf(p); {
	case c.proxyType != "" && c.proxyType != actual:
		return fail(protocol.MessageIllegal, "TopicMessageType validate failed, the expected type is %s, but actual type is %s", c.proxyType, actual)
	case !utf8.Valid(h.Properties):
		return fail(protocol.NoPermission, "check signature failed")
	case c.failure != nil:
		return c.failure
	case len(req.Body) == 0:
		return fail(protocol.SystemError, "java.lang.NullPointerException: Cannot read the array length")
	case p["DELAY"] != "" && levelErr != nil:
		return fail(protocol.SystemError, "java.lang.NumberFormatException: For input string: %q", p["DELAY"])
	case due > 0 && c.timersOff:
		return fail(protocol.SystemError, "accurate timer message is not enabled, timerWheelEnable is false")
	case !c.release4 && time.Until(time.UnixMilli(due)) > 72*time.Hour:
		return fail(protocol.MessageIllegal, "timer message illegal, the delay time should not be bigger than the max delay 259200000ms; or if set del msg")
	case len(req.Body) > maxBody && h.Batch:
		return fail(protocol.SystemError, "java.lang.RuntimeException: message body size exceeded, org.apache.rocketmq.store.MessageExtEncoder.encode")
	case len(req.Body) > maxBody || p["INNER_NUM"] != "":
		return fail(protocol.MessageIllegal, "the message is illegal, maybe msg body or properties length not matched. msg body length limit %dB", maxBody)
	}
	return nil
}

func proxyTypeOf(p map[string]string) string {
	switch {
	case p["TRAN_MSG"] == "true":
		return "TRANSACTION"
	case p["DELAY"]+p["TIMER_DELIVER_MS"]+p["TIMER_DELAY_SEC"]+p["TIMER_DELAY_MS"] != "":
		return "DELAY"
	case p["__SHARDINGKEY"] != "":
		return "FIFO"
	case p["_SYS_MSG_PRIORITY_"] != "":
		return "PRIORITY"
	}
	return "NORMAL"
}

// forward sends ms as a forwarder does, passing over rejected messages, and returns those by offset.
func (a *fakeApache) forward(t *testing.T, ms []message.Message) map[int64]*forward.RejectedError {
	t.Helper()
	rejections := map[int64]*forward.RejectedError{}
	for len(ms) > 0 {
		n, err := forwardtest.Send(t.Context(), a.sender, orders(0, ms))
		if rejected, ok := errors.AsType[*forward.RejectedError](err); ok {
			rejections[ms[n].QueueOffset] = rejected
			n++
		} else if err != nil {
			t.Fatalf("offset %d: %v", ms[n].QueueOffset, err)
		}
		ms = ms[n:]
	}
	return rejections
}

func (a *fakeApache) expectStored(t *testing.T, want ...message.Message) []message.Message {
	t.Helper()
	stored := a.Messages("orders", 0)
	if !slices.Equal(bodies(stored), bodies(want)) {
		t.Fatalf("stored %.12q, want %.12q", bodies(stored), bodies(want))
	}
	return stored
}

// expectHeld requires that m is returned to the sidecar until its due time.
func (a *fakeApache) expectHeld(t *testing.T, m message.Message) {
	t.Helper()
	due, _ := duetime.Of(&m)
	if r := a.forward(t, []message.Message{m})[m.QueueOffset]; r == nil || !r.NotBefore.Equal(due) {
		t.Fatalf("rejection %+v, want one with NotBefore %s", r, due)
	}
}

// withProperties returns the message at an offset, stored now, with pairs of name and value.
func withProperties(offset int, pairs ...string) message.Message {
	m := spooled(offset, offset+1)[0]
	m.StoreTimestamp = time.Now().UnixMilli()
	for pair := range slices.Chunk(pairs, 2) {
		m.SetProperty(pair[0], pair[1])
	}
	return m
}

func millisIn(d time.Duration) string { return strconv.FormatInt(time.Now().Add(d).UnixMilli(), 10) }

func dueIn(offset int, d time.Duration) message.Message {
	return withProperties(offset, message.PropertyTimerDeliverMillis, millisIn(d))
}

func padded(ms []message.Message, size int) []message.Message {
	for i := range ms {
		ms[i].Body = append(ms[i].Body, make([]byte, size-len(ms[i].Body))...)
	}
	return ms
}

func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { fixture.Bubble(t, test) })
}

func TestPlainSendDeliversEmptyBodies(t *testing.T) {
	for _, compression := range []forward.Compression{forward.Uncompressed, forward.Zstd} {
		runInBubble(t, string(compression), func(t *testing.T) {
			a, ms := startApache(t, apacheConfig{}), padded(spooled(0, 4), 200)
			ms[0].Body, ms[2].Body = nil, nil
			for _, part := range [][]message.Message{ms[:1], ms[1:3], ms[3:]} {
				b := orders(0, part)
				b.Compression = compression
				if n, err := forwardtest.Send(t.Context(), a.sender, b); n != len(part) || err != nil {
					t.Fatalf("accepted %d: %v", n, err)
				}
			}
			stored := a.Messages("orders", 0)
			if len(stored) != 4 {
				t.Fatalf("%d messages stored", len(stored))
			}
			for _, m := range []message.Message{stored[0], stored[2]} {
				if len(m.Body) != 0 || m.SysFlag != 0 {
					t.Errorf("stored as %q with flags %#x", m.Body, m.SysFlag)
				}
			}
		})
	}
}

func TestPlainSendDeliversPropertiesThatAreNotText(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startApache(t, apacheConfig{})
		ms := []message.Message{withProperties(0, "raw", "\xff"), withProperties(1, "raw", "\xff", "DELAY", "1")}
		sendAll(t, a.sender, ms)
		stored := a.expectStored(t, ms...)
		for i, want := range []string{"\xff", "\uFFFD"} {
			if got, _ := stored[i].Property("raw"); got != want {
				t.Errorf("message %d has %q, want %q", i, got, want)
			}
		}
	})
}

func TestPlainSendReportsDuplicatesOnlyWhenPossible(t *testing.T) {
	for failure, uncertain := range map[protocol.Error]uint64{
		{Code: protocol.SystemBusy, Remark: "[TIMEOUT_CLEAN_QUEUE]broker busy"}:      0,
		{Code: protocol.SystemBusy, Remark: "[PC_SYNCHRONIZED]broker busy"}:          3,
		{Code: protocol.SystemError, Remark: "in-sync replicas not enough"}:          0,
		{Code: protocol.SystemError, Remark: "wait response on the channel timeout"}: 3, // from a proxy
	} {
		runInBubble(t, failure.Remark, func(t *testing.T) {
			a, ms := startApache(t, apacheConfig{failure: &failure}), spooled(0, 3)
			if n, err := forwardtest.Send(t.Context(), a.sender, orders(0, ms)); n != 0 || !errors.Is(err, forward.ErrUnavailable) {
				t.Fatalf("accepted %d: %v", n, err)
			}
			a.configure(apacheConfig{})
			sendAll(t, a.sender, ms)
			if got := a.sender.Stats().Uncertain; got != uncertain {
				t.Errorf("%d possible duplicates, want %d", got, uncertain)
			}
		})
	}
}

func TestPlainSendRejectsOnlyTheInvalidMessage(t *testing.T) {
	for name, c := range map[string]struct {
		properties []string
		empty      bool
		reason     string
	}{
		"level is a word":      {[]string{"DELAY", "soon"}, false, `DELAY is not a delay level: "soon"`},
		"level overflows":      {[]string{"DELAY", "-99999999999"}, false, "DELAY is not a delay level"},
		"time is a word":       {[]string{"TIMER_DELIVER_MS", "noon"}, false, `TIMER_DELIVER_MS is "noon"`},
		"seconds are a float":  {[]string{"TIMER_DELAY_SEC", "1.5"}, false, `TIMER_DELAY_SEC is "1.5"`},
		"late recall":          {[]string{"TIMER_DEL_UNIQKEY", "k", "TIMER_DELIVER_MS", "1"}, false, "already due"},
		"inner batch":          {[]string{"INNER_NUM", "2"}, false, "the message is illegal"},
		"light queue, no body": {[]string{"INNER_MULTI_DISPATCH", "%LMQ%a"}, true, "needs a body"},
		"long properties":      {[]string{"note", strings.Repeat("x", message.MaxPropertiesLen)}, false, "cannot be encoded"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			a, ms := startApache(t, apacheConfig{}), spooled(0, 5)
			if ms[2] = withProperties(2, c.properties...); c.empty {
				ms[2].Body = nil
			}
			rejections := a.forward(t, ms)
			if r := rejections[2]; len(rejections) != 1 || r == nil || !r.NotBefore.IsZero() || !strings.Contains(r.Reason, c.reason) {
				t.Errorf("rejections %v, want offset 2 with %q", rejections, c.reason)
			}
			a.expectStored(t, ms[0], ms[1], ms[3], ms[4])
		})
	}
}

func TestPlainSendRejectsNothingDuringAnOutage(t *testing.T) {
	failing := func(code protocol.ResponseCode, remark string) apacheConfig {
		return apacheConfig{failure: &protocol.Error{Code: code, Remark: remark}}
	}
	for name, config := range map[string]apacheConfig{
		"exception":            failing(protocol.SystemError, "java.lang.NullPointerException"),
		"no remark":            failing(protocol.SystemError, ""),
		"no replicas":          failing(protocol.SystemError, "in-sync replicas not enough"),
		"no file":              failing(protocol.SystemError, "create mapped file failed, server is busy or broken."),
		"disk full":            failing(protocol.ServiceNotAvailable, "service not available now. the broker's disk is full"),
		"no permission":        failing(protocol.NoPermission, "sending message is forbidden"),
		"proxy without broker": {proxyType: "UNSPECIFIED"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			a, ms := startApache(t, config), padded(spooled(0, 300), 1000)
			ms[0].Body = nil
			for range 20 {
				n, err := forwardtest.Send(t.Context(), a.sender, orders(0, ms))
				if _, rejected := errors.AsType[*forward.RejectedError](err); n != 0 || rejected || !errors.Is(err, forward.ErrUnavailable) {
					t.Fatalf("accepted %d: %v", n, err)
				}
			}
			a.configure(apacheConfig{})
			before, _ := a.traffic()
			sendAll(t, a.sender, ms)
			a.expectStored(t, ms...)
			if sends, _ := a.traffic(); sends-before > 12 {
				t.Errorf("%d requests after the outage: batches stay small", sends-before)
			}
		})
	}
}

func TestPlainSendSplitsOversizedBatches(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a, ms := startApache(t, apacheConfig{maxBody: 2000}), padded(spooled(0, 1000), 300)
		padded(ms[500:501], 2000) // fits only without the overhead of a batch
		sendAll(t, a.sender, ms)
		a.expectStored(t, ms...)
		if _, size := a.traffic(); size > 2*len(ms)*300 {
			t.Errorf("%d bytes sent for %d", size, len(ms)*300)
		}
		if stats := a.sender.Stats(); stats.Uncertain != 0 || stats.Resent != 0 {
			t.Errorf("an oversized batch is not stored, but the stats are %+v", stats)
		}
		a.configure(apacheConfig{})
		time.Sleep(limitLifetime)
		before, _ := a.traffic()
		sendAll(t, a.sender, spooled(1000, 1500))
		if sends, _ := a.traffic(); sends != before+1 {
			t.Errorf("%d requests after the limit was raised", sends-before)
		}
	})
}

func TestPlainSendSplitsABatchAfterAnUnknownException(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a, ms := startApache(t, apacheConfig{}), padded(spooled(0, 100), 1000)
		a.cluster.Control(protocol.SendBatchMessage, func(r clienttest.Request) clienttest.Verdict {
			if len(r.Command.Body) > 10000 {
				return clienttest.Refuse(protocol.SystemError, "java.lang.IndexOutOfBoundsException")
			}
			return clienttest.Verdict{}
		})
		sendAll(t, a.sender, ms)
		a.expectStored(t, ms...)
	})
}

func TestPlainSendWastesLittleOnRejectedMessages(t *testing.T) {
	const count, size = 200, 1100
	for name, c := range map[string]struct {
		config   apacheConfig
		maxBytes int
	}{
		"stated size limit": {apacheConfig{maxBody: 1024}, 2 * firstBatchBytes},
		"no stated cause":   {apacheConfig{failure: &protocol.Error{Code: protocol.MessageIllegal}}, 2*firstBatchBytes + count*size},
	} {
		runInBubble(t, name, func(t *testing.T) {
			a := startApache(t, c.config)
			if n := len(a.forward(t, padded(spooled(0, count), size))); n != count {
				t.Errorf("%d rejected", n)
			}
			if _, sent := a.traffic(); sent > c.maxBytes {
				t.Errorf("%d bytes sent, want at most %d", sent, c.maxBytes)
			}
			a.configure(apacheConfig{})
			time.Sleep(maxBodyLifetime)
			sendAll(t, a.sender, padded(spooled(count, count+1), size))
		})
	}
}

func TestPlainSendCountsDelaysFromAcceptance(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a, due := startApache(t, apacheConfig{}), millisIn(time.Minute)
		ms := []message.Message{
			withProperties(0, "DELAY", "5"), withProperties(1, "TIMER_DELAY_SEC", "60"),
			withProperties(2, "TIMER_DELIVER_MS", due, "TIMER_OUT_MS", "1"), // consumed and sent again
			withProperties(3, "TIMER_DELAY_MS", "5000"), withProperties(4, "TRAN_MSG", "TRUE"),
		}
		time.Sleep(20 * time.Second)
		sendAll(t, a.sender, ms)
		for i, m := range a.expectStored(t, ms...) {
			want := map[string]string{"UNIQ_KEY": fmt.Sprintf("KEY%05d", i), forward.PropertyEdge: "unnamed"}
			if i < 3 {
				want["TIMER_DELIVER_MS"] = due
			}
			if i < 2 {
				want["TIMER_DELAY_MS"] = "40000"
			}
			if i == 0 {
				want["SLUICE_DELAY_LEVEL"] = "5"
			}
			if got := message.ParseProperties(m.Properties); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("message %d has properties %v, want %v", i, got, want)
			}
		}
		if !a.sender.CanDelay() {
			t.Error("CanDelay is false")
		}
	})
}

func TestPlainSendReturnsMessagesThatTheBrokerCannotDelay(t *testing.T) {
	for name, c := range map[string]struct {
		config apacheConfig
		sends  int
	}{
		"timers disabled": {apacheConfig{timersOff: true}, 1},
		"release 4":       {apacheConfig{release4: true}, 0},
		"too far":         {apacheConfig{}, 1},
	} {
		runInBubble(t, name, func(t *testing.T) {
			a := startApache(t, c.config)
			for i := range 3 {
				a.expectHeld(t, dueIn(i, 100*time.Hour))
				time.Sleep(time.Minute)
			}
			if sends, _ := a.traffic(); sends != c.sends || a.sender.CanDelay() {
				t.Errorf("%d sends, want %d; CanDelay is %t", sends, c.sends, a.sender.CanDelay())
			}
			if stats := a.sender.Stats(); stats.Uncertain != 0 || stats.Rejected != 0 {
				t.Errorf("stats %+v", stats)
			}
			a.configure(apacheConfig{})
			time.Sleep(limitLifetime)
			if !a.sender.CanDelay() {
				t.Error("CanDelay stays false")
			}
			m := dueIn(3, time.Hour)
			sendAll(t, a.sender, []message.Message{m})
			a.expectStored(t, m)
		})
	}
}

func TestPlainSendHoldsSingleDelayedMessages(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startApache(t, apacheConfig{failure: &protocol.Error{Code: protocol.SystemError, Remark: "timer message is under flow control"}})
		a.expectHeld(t, dueIn(0, time.Hour))
		a.configure(apacheConfig{})
		empty := dueIn(1, time.Hour)
		empty.Body = nil
		a.expectHeld(t, empty)
		if !a.sender.CanDelay() {
			t.Error("CanDelay is false")
		}
		a.expectHeld(t, dueIn(2, 73*time.Hour))
		near := dueIn(3, 71*time.Hour)
		sendAll(t, a.sender, []message.Message{near})
		a.configure(apacheConfig{release4: true})
		time.Sleep(versionLifetime)
		a.expectHeld(t, dueIn(4, time.Hour))
		a.expectStored(t, near)
	})
}

func TestPlainSendReportsMessagesThatAreNotDurable(t *testing.T) {
	for _, code := range []protocol.ResponseCode{protocol.FlushDiskTimeout, protocol.SlaveNotAvailable, protocol.FlushSlaveTimeout} {
		runInBubble(t, code.String(), func(t *testing.T) {
			a := startApache(t, apacheConfig{})
			for i, unconfirmed := range []bool{false, true, true, false} {
				if a.configure(apacheConfig{}); unconfirmed {
					a.configure(apacheConfig{failure: &protocol.Error{Code: code}})
				}
				if r := a.sender.Start(t.Context(), orders(0, spooled(3*i, 3*i+3))).Wait(); r != (forward.Result{Accepted: 3, Unconfirmed: unconfirmed}) {
					t.Errorf("batch %d: %+v", i, r)
				}
			}
			r := a.sender.Stats().Ranges
			if len(r) != 1 || r[0].From != 3 || r[0].To != 9 || r[0].Cause != forward.CauseNotDurable || !r[0].Unresolved {
				t.Errorf("ranges %+v", r)
			}
		})
	}
}

func TestPlainSendMatchesTheProxysTopicType(t *testing.T) {
	for kind := range typeMarkers {
		runInBubble(t, string(kind), func(t *testing.T) {
			a := startApache(t, apacheConfig{proxyType: string(kind)})
			ms := []message.Message{
				withProperties(0, "__SHARDINGKEY", "k"), withProperties(1), withProperties(2, "DELAY", "0"),
				withProperties(3, "_SYS_MSG_PRIORITY_", "1"), withProperties(4, "__SHARDINGKEY", "k"), withProperties(5),
			}
			for _, part := range [][]message.Message{ms[:1], ms[1:2], ms[2:3], ms[3:4], ms[4:]} {
				sendAll(t, a.sender, part)
			}
			if sends, _ := a.traffic(); sends > 6 {
				t.Errorf("%d requests for 5 batches", sends)
			}
			for i, m := range a.expectStored(t, ms...) {
				if got, want := proxyTypeOf(message.ParseProperties(m.Properties)), proxyTypeOf(message.ParseProperties(ms[i].Properties)); got != want {
					t.Errorf("message %d has changed from %s to %s", i, want, got)
				}
			}
			if later := dueIn(6, time.Hour); kind == typeDelay {
				sendAll(t, a.sender, []message.Message{later})
			} else {
				a.expectHeld(t, later)
			}
			light := withProperties(7, "INNER_MULTI_DISPATCH", "%LMQ%a")
			if rejected := len(a.forward(t, []message.Message{light})) > 0; rejected != (kind != typeNormal) {
				t.Errorf("a message that cannot be batched: rejected is %t", rejected)
			}
			a.configure(apacheConfig{proxyType: "FIFO"})
			sendAll(t, a.sender, spooled(8, 10))
		})
	}
}

// slowWriter sends 64 KB a second.
type slowWriter struct{ net.Conn }

func (c slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / 64000)
	return c.Conn.Write(p)
}

func TestPlainSendCrossesASlowLinkOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, wrappedNetwork{memnet.New(), func(c net.Conn) net.Conn { return slowWriter{c} }}, 1, 1)
		cluster.Broker("broker-a").CreateTopic("orders", 1)
		s, b := rocketMQ(t, cluster, Options{}), orders(0, padded(spooled(0, 1), 4_000_000))
		b.Compression = forward.Auto
		if n, err := forwardtest.Send(t.Context(), s, b); n != 1 || err != nil {
			t.Fatalf("accepted %d: %v", n, err)
		}
		stored := cluster.Broker("broker-a").Messages("orders", 0)
		if len(stored) != 1 || !bytes.Equal(stored[0].Body, b.Messages[0].Body) || s.Stats().WireBytes > 4_001_000 {
			t.Errorf("%d messages stored; stats %+v", len(stored), s.Stats())
		}
	})
}

func TestPlainSendKeepsNoStateForQuietQueues(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startApache(t, apacheConfig{})
		sendAll(t, a.sender, spooled(0, 10))
		if n := len(a.sender.plain.queues.queues); n != 0 {
			t.Errorf("%d queues have state", n)
		}
	})
}

func FuzzClassifySend(f *testing.F) {
	f.Add("the expected type is FIFO, but")
	f.Add("timer message illegal, max delay 99999999999999999ms")
	f.Add("msg body length limit 4194304B")
	f.Fuzz(func(t *testing.T, remark string) {
		for _, code := range []protocol.ResponseCode{protocol.SystemError, protocol.MessageIllegal} {
			got := classifySend(&protocol.Error{Code: code, Remark: remark})
			if got.maxBody < 0 || got.maxDelay < 0 || (got.kind == failureTopicType) != got.topicType.known() {
				t.Errorf("code %d: %+v", code, got)
			}
		}
	})
}

func TestApacheIsNoSluiceHost(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := startApache(t, apacheConfig{})
		before := a.sender.Features().VerifySluice(t.Context(), "orders")
		a.forward(t, spooled(0, 2))
		after := a.sender.Features().VerifySluice(t.Context(), "orders")
		if !errors.Is(before, forward.ErrNoCursor) || !errors.Is(after, forward.ErrNoCursor) {
			t.Errorf("the errors are %v before a send and %v after it", before, after)
		}
	})
}
