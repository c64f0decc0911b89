package node_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestHTTPKeysAndStreamsSurviveAFailOver(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	secured := []string{"access.authentication=true", "access.authorization=true", "access.admin={user: root, password: root-secret}", "http.listen=127.0.0.1:0"}
	nodetest.Start(t, network, t.TempDir(), append([]string{"roles=namesrv"}, secured[:3]...)...)
	p := newPair(t, network, "broker", secured...).start()
	client := &http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}
	ctx, cancel := context.WithTimeout(t.Context(), longWait)
	defer cancel()
	request := func(m *member, method, path, body string) *http.Response {
		req, err := http.NewRequestWithContext(ctx, method, "http://root:root-secret@"+m.Addr(node.BrokerHTTP)+"/v1/topics/demo/"+path, strings.NewReader(body))
		must(t, err)
		req.Header.Set("Idempotency-Key", body)
		resp, err := client.Do(req)
		must(t, err)
		return resp
	}
	receipts := map[string]string{}
	send := func(m *member, body string) {
		eventually(t, func() error { // as a client does after 503
			resp := request(m, http.MethodPost, "messages?ordering_key=k", body)
			text, err := io.ReadAll(resp.Body)
			must(t, err)
			must(t, resp.Body.Close())
			if resp.StatusCode == http.StatusServiceUnavailable {
				return fmt.Errorf("send: %s", text)
			}
			if first, repeated := receipts[body]; resp.StatusCode != http.StatusOK || repeated && first != string(text) {
				t.Fatalf("%s: got %d %s, after %s", body, resp.StatusCode, text, first)
			}
			receipts[body] = string(text)
			return nil
		})
	}

	send(p.slave, "0")
	stream := request(p.slave, http.MethodGet, "events?group=g", "")
	defer func() { must(t, stream.Body.Close()) }()
	send(p.master, "1")
	for round, way := range []string{"promotion while the master is down", "hand-over"} { // the stream's host stays up
		p.switchRoles(switches[way])
		for _, m := range []*member{p.master, p.slave} {
			for n := range round + 3 {
				send(m, fmt.Sprint(n))
			}
		}
	}
	send(p.master, "end")

	var got []string
	for lines := bufio.NewScanner(stream.Body); !slices.Contains(got, "end") && lines.Scan(); {
		if _, body, ok := strings.Cut(lines.Text(), `"body":"`); ok {
			got = append(got, strings.TrimSuffix(body, `"}`))
		}
	}
	if want := []string{"0", "1", "2", "3", "end"}; !slices.Equal(got, want) {
		t.Errorf("the stream has %q, want %q", got, want)
	}
}
