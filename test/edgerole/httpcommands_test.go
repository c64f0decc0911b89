package edgerole

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/apitest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sidecar/web"
)

// An application calls one HTTP port.
type application struct {
	t      *testing.T
	client *http.Client
	base   string
	key    string // of idempotency
}

func newApplication(t *testing.T, host *memnet.Host, base string) application {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	return application{t: t, client: &http.Client{Transport: apitest.Check(t, transport)}, base: base}
}

// call requires a status and some texts, and returns the response. It may run on any goroutine.
func (a application) call(method, path, body string, status int, texts ...string) string {
	a.t.Helper()
	req, _ := http.NewRequestWithContext(a.t.Context(), method, a.base+path, strings.NewReader(body))
	if a.key != "" {
		req.Header.Set("Idempotency-Key", a.key)
	}
	resp, err := a.client.Do(req)
	if err != nil {
		a.t.Error(err)
		return ""
	}
	defer func() { _ = resp.Body.Close() }()
	got, _ := io.ReadAll(resp.Body)
	for _, text := range append(texts, "") {
		if resp.StatusCode != status || !strings.Contains(string(got), text) {
			a.t.Errorf("%s %s: got %d %s, want %d with %q", method, path, resp.StatusCode, got, status, text)
		}
	}
	return string(got)
}

// obey handles the next command at an edge, and replies if it can.
func (a application) obey(reply string) {
	const group = "/v1/topics/commands/groups/valve"
	var got struct{ Messages []web.Event }
	if err := json.Unmarshal([]byte(a.call("POST", group+"/receive", "", http.StatusOK)), &got); err != nil || len(got.Messages) != 1 {
		a.t.Errorf("the device has %+v, %v", got, err)
		return
	}
	if to := got.Messages[0].ReplyTo; to != "" {
		a.call("POST", to, reply, http.StatusNoContent)
	}
	a.call("POST", group+"/ack/"+got.Messages[0].Handle, "", http.StatusNoContent)
}

// withOffice runs a test with the edge a, and the edge b, which may not consume commands.
func withOffice(t *testing.T, test func(s *commandedShop, office, valve application)) {
	t.Helper()
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := &commandedShop{core: newCore(t), store: t.TempDir()}
		cert, key := fixture.Certificate(t)
		s.settings = []string{"roles=[namesrv,broker]", "namesrv.listen=" + nameServer, "http={listen: '10.0.0.1:9890', tls: {cert: '" + cert + "', key: '" + key + "'}}"}
		s.start()
		s.run()
		deaf := identity("b")
		deaf.Receive = nil
		s.enroll(deaf)
		s.user("office", "Topic:commands")
		test(s, newApplication(t, s.newHost(), "https://office:office-password@10.0.0.1:9890"), newApplication(t, s.newHost(), "http://"+s.inputs+":9801"))
	})
}

func TestListOfCommandsSaysThatItIsTruncated(t *testing.T) {
	withOffice(t, func(s *commandedShop, office, _ application) {
		s.shop.Stop()
		office.call("POST", "/v1/edges/a/commands", "open", http.StatusOK)
		for range 11 {
			office.call("POST", "/v1/topics/commands/messages?split=lines&tag=elsewhere", strings.Repeat("x\n", 10_000), http.StatusOK)
		}
		if list := office.call("GET", "/v1/edges/a/commands?count=1", "", http.StatusOK, `"state":"waiting"`); strings.Contains(list, "truncated") {
			s.t.Error(list)
		}
		office.call("POST", "/v1/edges/a/commands", "close", http.StatusOK)
		office.call("GET", "/v1/edges/a/commands?count=1", "", http.StatusOK, `"body":"close"`, `"truncated":true`)
	})
}

func TestWorkersGetTheTimeOfTheSender(t *testing.T) {
	withOffice(t, func(s *commandedShop, office, valve application) {
		s.user("worker", "Topic:readings", "Group:g")
		worker, sent := newApplication(s.t, s.newHost(), "https://worker:worker-password@10.0.0.1:9890"), time.Now().UnixMilli()
		office.call("POST", "/v1/topics/commands/messages?tag=a&delay=1m", "open", http.StatusOK)
		valve.call("POST", "/v1/topics/readings/messages?delay=1m", "door", http.StatusOK)
		time.Sleep(2 * time.Minute)
		for path, receiver := range map[string]application{"readings/groups/g": worker, "commands/groups/valve": valve} {
			var got struct{ Messages []web.Event }
			fixture.Must(s.t, json.Unmarshal([]byte(receiver.call("POST", "/v1/topics/"+path+"/receive", "", http.StatusOK)), &got))
			if m := got.Messages; len(m) != 1 || m[0].Time < sent || m[0].Time > sent+1000 || m[0].Stored < sent+60_000 {
				s.t.Errorf("%s, sent at %d: %+v", path, sent, m)
			}
		}
	})
}

func TestCommandOverHTTPWaitsForWhatBecomesOfIt(t *testing.T) {
	withOffice(t, func(s *commandedShop, office, valve application) {
		go valve.obey("")
		office.call("POST", "/v1/edges/a/commands?wait=consumed", "open", http.StatusOK, `"complete":true`, `"state":"consumed"`)
		go valve.obey("\xff")
		office.call("POST", "/v1/edges/all/commands?wait=reply", "state?", http.StatusOK, `"reply_base64":"/w=="`, `"skipped":[{"edge":"b"`)
		office.call("POST", "/v1/edges/*/commands?wait=stored", "close", http.StatusAccepted, `"state":"stored"`, "may not consume")
		office.call("POST", "/v1/edges/a/commands?wait=reply&timeout=5s", "state?", http.StatusAccepted, `"complete":false`)
		s.shop.Stop()
		office.call("POST", "/v1/edges/a/commands?wait=stored&ttl=2s", "flush", http.StatusAccepted, `"state":"expired"`)
		office.key = "order-17"
		first := office.call("POST", "/v1/edges/a/commands", "lock", http.StatusOK, `"state":"waiting"`)
		office.call("POST", "/v1/edges/a/commands", "lock", http.StatusOK, first)
		office.call("POST", "/v1/edges/a/commands", "unlock", http.StatusUnprocessableEntity)
		office.call("GET", "/v1/edges/a/commands?count=1", "", http.StatusOK, `"body":"lock"`)
		s.run()
		s.wantStates("consumed consumed stored expired expired stored")
	})
}

func TestCommandOverHTTPToNobodySaysSo(t *testing.T) {
	withOffice(t, func(s *commandedShop, office, valve application) {
		office.call("POST", "/v1/edges/c/commands", "x", http.StatusNotFound, "knows no edge")
		office.call("POST", "/v1/edges/b/commands", "x", http.StatusConflict, "nothing was sent")
		office.call("POST", "/v1/edges/a/commands?ttl=2", "x", http.StatusBadRequest, "unit")
		office.call("POST", "/v1/edges/a/commands?wait=done", "x", http.StatusBadRequest, "consumed")
		office.call("POST", "/v1/edges/a/commands?timeout=1m", "x", http.StatusBadRequest, "give ttl")
		office.call("GET", "/v1/edges/all/commands", "", http.StatusBadRequest)
		valve.call("POST", "/v1/edges/a/commands", "x", http.StatusNotFound, "only a core")
		s.user("clerk", "Topic:orders")
		clerk := newApplication(s.t, s.newHost(), "https://clerk:clerk-password@10.0.0.1:9890")
		clerk.call("POST", "/v1/edges/a/commands", "x", http.StatusForbidden)
		clerk.call("GET", "/v1/edges/a/commands", "", http.StatusForbidden)
		office.call("GET", "/v1/edges/a/commands", "", http.StatusOK, `"commands":[]`)

		for _, query := range []string{"tag=a*", "tag=b", "key=a", "tag=c&split=lines"} {
			office.call("POST", "/v1/topics/commands/messages?"+query, "x", http.StatusOK, `"warning":"no edge will take`)
		}
		if got := office.call("POST", "/v1/topics/commands/messages?tag=a", "x", http.StatusOK); strings.Contains(got, "warning") {
			s.t.Errorf("a good command gets %s", got)
		}
	})
}
