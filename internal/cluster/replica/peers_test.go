package replica

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestMismatchStopsTheSlave(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		change func(*Options)
		want   []string
	}{
		"setting": {func(o *Options) { o.Match = map[string]string{"delay_levels": "9s"} }, []string{"delay_levels", `"9s"`, `"1s"`}},
		"group":   {func(o *Options) { o.Group = "other" }, []string{"replication.group", `"other"`, `"g"`}},
		"id":      {func(o *Options) { o.ID = 0 }, []string{"both have replication.id 0"}},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 1, func(g *group, h []*host) {
				g.startAll()
				g.awaitInSync(h[0], h[1])
				sent := h[0].sendMany("a", 3)
				g.awaitInSync(h[0], h[1])
				h[1].stop()
				h[0].sendMany("b", 3)
				c.change(&h[1].o)
				h[1].start()
				h[1].awaitState(Stopped)
				wantError(g.t, errors.New(h[1].Status().Problem), c.want...)
				h[1].wantMessages(sent)
			})
		})
	}
}

func TestSecrets(t *testing.T) {
	fixture.Slow(t)
	old, next := []byte(strings.Repeat("o", 32)), []byte(strings.Repeat("n", 32))
	for name, c := range map[string]struct {
		master, slave [][]byte
		problem       string
	}{
		"rotation":       {[][]byte{old, next}, [][]byte{next, old}, ""},
		"different":      {[][]byte{old}, [][]byte{next}, "another secret"},
		"slave's second": {[][]byte{old}, [][]byte{next, old}, "certificate"},
		"slave has none": {[][]byte{old}, nil, "only one of the two"},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 2, func(g *group, h []*host) {
				h[0].o.Secrets, h[1].o.Secrets = c.master, c.slave
				g.startAll()
				time.Sleep(30 * time.Second)
				if serving := h[0].Status().State == Serving; serving != (c.problem == "") {
					g.t.Errorf("master: %+v", h[0].Status())
				}
				wantError(g.t, errors.New(h[1].Status().Problem), c.problem)
			})
		})
	}
}

func TestParseSecret(t *testing.T) {
	line := strings.Repeat("x", 32)
	for text, want := range map[string]int{
		line: 1, "\ufeff" + line + "\r\n\r\n": 1, line + "\n" + line + "y\n": 2,
		"": 0, "short\n": 0, line + "\nshort": 0, strings.Repeat(line+"\n", 3): 0,
	} {
		secrets, err := ParseSecret([]byte(text))
		if len(secrets) != want || (err == nil) != (want > 0) || (want > 0 && string(secrets[0]) != line) {
			t.Errorf("%q: %q, %v", text, secrets, err)
		}
	}
}

func TestStrayClientsAreNoSlaves(t *testing.T) {
	withGroup(t, 1, 2, func(g *group, h []*host) {
		g.startAll()
		for _, c := range []struct{ from, text string }{
			{"127.0.0.1", "GET / HTTP/1.1\r\n\r\n"},
			{"127.0.0.1", "\x00\x00\x00\x00\x00\x00\x00\x00"}, // an Apache slave that is not allowed
			{"192.0.2.1", "\xd3SLUICE\x00"},                   // a replica off loopback without a secret
			{"127.0.0.1", ""},
		} {
			conn, err := g.network.DialFrom(g.t.Context(), netip.MustParseAddr(c.from), h[0].Addr())
			must(g.t, err)
			_, err = conn.Write([]byte(c.text))
			must(g.t, err)
			time.Sleep(handshakeTimeout + time.Second)
			must(g.t, conn.SetReadDeadline(time.Now().Add(time.Second)))
			for err == nil {
				_, err = conn.Read(make([]byte, 100))
			}
			wantError(g.t, err, "EOF")
			must(g.t, conn.Close())
		}
		if st := h[0].Status(); st.State != Waiting || len(st.Slaves) > 0 {
			g.t.Errorf("%+v", st)
		}
		wantError(g.t, errors.New(g.log.String()), "does not speak", "classic_allow", "off loopback")
	})
}

func TestImpossibleOffsetsDoNotCount(t *testing.T) {
	fixture.Slow(t)
	for name, frames := range map[string]func(end int64) []wire.Frame{
		"join beyond the end":  func(end int64) []wire.Frame { return []wire.Frame{{Type: wire.Join, A: end + 4096}} },
		"join inside a record": func(end int64) []wire.Frame { return []wire.Frame{{Type: wire.Join, A: end - 7}} },
		"offset not sent": func(end int64) []wire.Frame {
			return []wire.Frame{{Type: wire.Join, A: end}, {Type: wire.Ack, A: end + 1}}
		},
		"change not sent": func(end int64) []wire.Frame {
			return []wire.Frame{{Type: wire.Join, A: end}, {Type: wire.Ack, A: end, B: 1 << 40}}
		},
		"offset goes back": func(end int64) []wire.Frame { return []wire.Frame{{Type: wire.Join, A: end}, {Type: wire.Ack}} },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 2, func(g *group, h []*host) {
				g.startAll()
				g.awaitInSync(h[0], h[1])
				h[0].sendMany("a", 3)
				slave, hello := h[1].Replica, h[1].hello()
				h[1].stop()
				h[0].awaitState(Suspended)
				hello.Follow = true
				conn, _, err := slave.dial(context.Background(), h[0].Addr(), hello)
				must(g.t, err)
				defer conn.Close()
				for _, f := range frames(hello.End) {
					must(g.t, conn.Send(f))
				}
				began := time.Now()
				for err == nil {
					_, err = conn.Receive(maxControlFrame)
				}
				if st := h[0].Status(); st.State != Suspended || time.Since(began) > 2*time.Second {
					g.t.Errorf("after %s: %v, %+v", time.Since(began), err, st)
				}
			})
		})
	}
}

// sendHelloOfRevision0 greets as a replica of 0.0.1086 does.
func sendHelloOfRevision0(conn *wire.Conn, hello wire.Hello) error {
	hello.Version = wire.Version
	return wire.SendJSON(conn, wire.Greeting, hello)
}

func TestMasterRefusesASlaveThatIsTooOld(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		hello := h[1].hello()
		hello.Follow = true
		h[1].stop()
		raw, err := g.network.Dial(g.t.Context(), h[0].Addr())
		must(g.t, err)
		conn, err := wire.Security{}.Client(raw)
		must(g.t, err)
		defer conn.Close()
		must(g.t, sendHelloOfRevision0(conn, hello))
		_, err = conn.ReceiveHello()
		must(g.t, err)
		_, err = conn.Expect(wire.Tombstones, maxControlFrame)
		wantError(g.t, err, hello.Address, "runs a release before 0.0.2211; upgrade it")
	})
}

func TestSlaveRefusesAMasterThatIsTooOld(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		hello := h[0].hello()
		h[0].stop()
		listener, err := g.network.Listen(hello.Address)
		must(g.t, err)
		defer func() { must(g.t, listener.Close()) }()
		raw, err := listener.Accept()
		must(g.t, err)
		conn, err := wire.Security{}.Server(raw)
		must(g.t, err)
		defer conn.Close()
		_, err = conn.ReceiveHello()
		must(g.t, err)
		must(g.t, sendHelloOfRevision0(conn, hello))
		synctest.Wait()
		status := h[1].Status()
		if status.State != Stopped {
			g.t.Errorf("the slave is %v, want %v", status.State, Stopped)
		}
		wantError(g.t, errors.New(status.Problem), hello.Address, "runs a release before 0.0.2211; upgrade it")
	})
}

func TestRepeatedDepartureIsLoggedOnce(t *testing.T) {
	var all sessions
	s, now := new(session), time.Now()
	for i, c := range []struct {
		after    time.Duration
		acked    int64
		reason   string
		reported bool
		wantLog  bool
		want     string
	}{
		{time.Second, 5, "reset 1", false, true, "reset 1"},
		{time.Second, 5, "reset 2", false, false, "reset 2"},
		{time.Second, 5, "full", true, true, "full"},
		{time.Second, 5, "reset 3", false, false, "full"},
		{time.Second, 5, "full", true, false, "full"},
		{time.Second, 9, "reset 4", false, true, "reset 4"},
		{time.Minute, 9, "reset 5", false, true, "reset 5"},
	} {
		now = now.Add(c.after)
		logged := all.remove(s, departure{now, c.acked, c.reason, c.reported})
		if got := all.lastDeparture(0).reason; logged != c.wantLog || got != c.want {
			t.Errorf("departure %d: logged %t with reason %q, want %t and %q", i, logged, got, c.wantLog, c.want)
		}
	}
}
