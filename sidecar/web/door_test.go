package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// engine answers every Put with what the function says.
type engine struct {
	ingest.Engine
	put func(context.Context) (ingest.Stored, error)
}

func (e engine) Put(ctx context.Context, _ string, _ netip.AddrPort, _ []message.Message) ([]ingest.Stored, error) {
	stored, err := e.put(ctx)
	return []ingest.Stored{stored}, err
}

func stores(context.Context) (ingest.Stored, error) { return ingest.Stored{}, nil }

func newDoor(t *testing.T, in ingest.Options, o Options) *Door {
	var err error
	if o.Path, err = ingest.New(in); err != nil {
		t.Fatal(err)
	}
	return New(o)
}

func post(d *Door, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	d.serve(w, httptest.NewRequest(http.MethodPost, "/v1/topics/t/messages", strings.NewReader(body)))
	return w
}

func TestAnswerSaysTheLevelOrWhenToSendAgain(t *testing.T) {
	for _, tt := range []struct {
		wanted      protocol.Level
		err         error
		status      int
		retry, says string
	}{
		{protocol.LevelFlushed, nil, 200, "", `"level":"flushed"`},
		{protocol.LevelUpstream, nil, 202, "", `"level":"flushed"`},
		{0, protocol.Errorf(protocol.ServiceNotAvailable, "full"), 503, "5", `"code":14`},
		{0, protocol.Errorf(protocol.SystemError, "the outcome is unknown"), 503, "1", `"code":1,`},
		{0, protocol.Errorf(protocol.FlushDiskTimeout, "slow"), 503, "1", "slow"},
		{0, protocol.Busy("stalled"), 429, "1", "stalled"},
		{0, protocol.Errorf(protocol.NoPermission, "read-only"), 403, "", "read-only"},
		{0, protocol.Errorf(protocol.MessageIllegal, "bad"), 400, "", "bad"},
	} {
		w := post(newDoor(t, ingest.Options{Engine: engine{put: func(context.Context) (ingest.Stored, error) {
			return ingest.Stored{Level: protocol.LevelFlushed, Wanted: tt.wanted}, tt.err
		}}}, Options{}), "x")
		if w.Code != tt.status || w.Header().Get("Retry-After") != tt.retry || !strings.Contains(w.Body.String(), tt.says) {
			t.Errorf("%d %v %s, want %+v", w.Code, w.Header(), w.Body, tt)
		}
	}
}

func TestRetryAfterIsWhatTheRateDemands(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		limits := ingest.Settings{Name: {Limits: ingest.Limits{Door: ingest.Rate{Bytes: 2}}}}
		d := newDoor(t, ingest.Options{Engine: engine{put: stores}, Settings: limits}, Options{})
		post(d, "123456789")
		if w := post(d, "x"); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") != "4" {
			t.Errorf("%d %v", w.Code, w.Header())
		}
	})
}

// between is a connection that has nothing but its addresses.
type between struct {
	net.Conn
	from string
}

func (b between) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(b.from)} }
func (b between) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.ParseIP("192.0.2.1")} }

func TestStatusAndMetricsNeedCredentialsFromOtherHosts(t *testing.T) {
	users, err := access.Open(t.TempDir(), access.Options{Settings: access.Settings{Authentication: true, Supers: []access.Login{{Name: "root", Password: "secret"}}}})
	if err != nil {
		t.Fatal(err)
	}
	h := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "figures") })
	d := newDoor(t, ingest.Options{Access: users}, Options{Health: h, Ready: h, Status: h, Metrics: h})
	for _, tt := range []struct {
		from, password string
		status         int
	}{{"127.0.0.1", "", 200}, {"192.0.2.1", "", 200}, {"192.0.2.2", "", 401}, {"192.0.2.2", "guess", 403}, {"192.0.2.2", "secret", 200}} {
		for path, want := range map[string]int{"/metrics": tt.status, "/v1/status": tt.status, "/healthz": 200, "/readyz": 200} {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(httpguard.WithVisitor(t.Context(), between{from: tt.from}), http.MethodGet, path, nil)
			if tt.password != "" {
				r.SetBasicAuth("root", tt.password)
			}
			if d.serve(w, r); w.Code != want || (w.Body.String() == "figures") != (tt.status == 200) {
				t.Errorf("%s, %+v: %d %s", path, tt, w.Code, w.Body)
			}
		}
	}
}

// pipes is a listener for virtual time.
type pipes struct {
	net.Listener
	conns chan net.Conn
	once  sync.Once
}

func (p *pipes) Addr() net.Addr { return &net.UnixAddr{} }

func (p *pipes) Close() error { p.once.Do(func() { close(p.conns) }); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	if conn := <-p.conns; conn != nil {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func TestStopAnswersWhoHasBeenLetIn(t *testing.T) {
	const request = "POST /v1/topics/t/messages HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"
	waits := func(ctx context.Context) (ingest.Stored, error) { <-ctx.Done(); return ingest.Stored{}, nil }
	for name, tt := range map[string]struct {
		before, after string // what is sent, with a pause after the stop
		pause         time.Duration
		put           func(context.Context) (ingest.Stored, error)
	}{
		"not begun":            {"", request, time.Second, stores},
		"half sent":            {request[:len(request)-1], "x", time.Second, stores},
		"kept alive":           {request, request, 100 * time.Millisecond, stores},
		"waits for its stream": {request, "", 0, waits},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			l := &pipes{conns: make(chan net.Conn)}
			d := newDoor(t, ingest.Options{Engine: engine{put: tt.put}}, Options{Listeners: []net.Listener{l}, Farewell: time.Second / 4})
			ctx, stop := context.WithCancel(t.Context())
			var group errgroup.Group
			group.Go(func() error { return d.Run(ctx) })
			ours, theirs := net.Pipe()
			l.conns <- theirs
			var answers strings.Builder
			group.Go(func() error { _, err := io.Copy(&answers, ours); return err })
			_, _ = strings.NewReader(tt.before).WriteTo(ours)
			synctest.Wait()
			stop()
			time.Sleep(tt.pause)
			_, _ = strings.NewReader(tt.after).WriteTo(ours)
			err := group.Wait()
			if got := answers.String(); err != nil || strings.Count(got, "200 OK") != strings.Count(tt.before+tt.after, "POST") || !strings.Contains(got, "Connection: close") {
				t.Errorf("%s: %q (%v)", name, got, err)
			}
		})
	}
}

func TestHandoverWaitsOnlyForTheRequestsOfAMaster(t *testing.T) {
	const request = "POST /v1/topics/t/messages HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"
	slow := func(ctx context.Context) (ingest.Stored, error) { time.Sleep(time.Second); return stores(ctx) }
	for name, tt := range map[string]struct {
		sent        string
		unavailable func() error
		lasts       time.Duration // of virtual time
	}{
		"unused connection":  {"", nil, handoverGrace},
		"request in flight":  {request, nil, time.Second},
		"standby, half sent": {request[:len(request)-1], func() error { return io.EOF }, handoverGrace},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			l := &pipes{conns: make(chan net.Conn)}
			d := newDoor(t, ingest.Options{Engine: engine{put: slow}}, Options{Listeners: []net.Listener{l}, Handover: true, Unavailable: tt.unavailable})
			ctx, stop := context.WithCancel(t.Context())
			var group errgroup.Group
			group.Go(func() error { return d.Run(ctx) })
			ours, theirs := net.Pipe()
			l.conns <- theirs
			var answers strings.Builder
			group.Go(func() error { _, err := io.Copy(&answers, ours); return err })
			_, _ = strings.NewReader(tt.sent).WriteTo(ours)
			synctest.Wait()
			stop()
			began := time.Now()
			err := group.Wait()
			if took := time.Since(began); err != nil || took > tt.lasts+handoverGrace || strings.Contains(answers.String(), "200 OK") != (tt.sent == request) {
				t.Errorf("%s: %q after %v (%v)", name, answers.String(), took, err)
			}
			time.Sleep(time.Second) // net/http lingers on a connection whose body it has not read
		})
	}
}
