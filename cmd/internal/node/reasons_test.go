package node_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestGatewayStatesThatAHostIsListed(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		token := s.token("a")
		time.Sleep(2 * time.Hour) // it expires
		s.runCore()
		var header http.Header
		errRecorded := errors.New("the response is recorded")
		apply := func(ctx context.Context, config *tls.Config, app enroll.Application) (*enroll.Grant, error) {
			body, err := json.Marshal(app)
			must(t, err)
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+s.core.Addr(node.Gateway), bytes.NewReader(body))
			must(t, err)
			transport := &http.Transport{
				DisableKeepAlives: true, TLSClientConfig: config,
				DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return s.network.Dial(ctx, address) },
			}
			resp, err := transport.RoundTrip(req)
			must(t, err)
			header = resp.Header
			must(t, resp.Body.Close())
			return nil, errRecorded
		}
		member, err := enroll.OpenMember(enroll.MemberOptions{Dir: t.TempDir(), Token: token})
		must(t, err)
		if _, err := member.Credential(t.Context(), apply, token, nil); !errors.Is(err, errRecorded) {
			t.Fatalf("the join ends with %v", err)
		}
		if header.Get(errcode.ReasonHeader) != string(errcode.HostListed) || !strings.Contains(header.Get("Sluice-Error"), "sluice edge admit ") {
			t.Errorf("the response has the header %v", header)
		}
	})
}
