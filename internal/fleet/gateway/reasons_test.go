package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
)

func TestListingCrossesTheGatewayInAnyWords(t *testing.T) {
	s := &Server{warnings: rate.NewLimiter(0, 0)}
	for _, listed := range []bool{true, false} {
		sent := &enroll.Refusal{Reason: enroll.JoinDenied, Detail: "reworded", Listed: listed}
		w := httptest.NewRecorder()
		s.reject(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil), &rejection{refused, sent})
		err := explain(&http.Response{StatusCode: w.Code, Header: w.Header()})
		if enroll.IsListed(err) != listed || err.Error() != sent.Error() {
			t.Errorf("%+v arrives as %#v", *sent, err)
		}
	}
}

func TestTextShowsAListingOnlyWithoutAReason(t *testing.T) {
	for reason, want := range map[string]bool{"": true, "of-a-later-release": false} {
		r := &http.Response{StatusCode: http.StatusUnauthorized, Header: http.Header{}}
		r.Header.Set(errorHeader, "join denied: the token has expired; to let this host in, run 'sluice edge admit 5d41' at the core")
		r.Header.Set(errcode.ReasonHeader, reason)
		if enroll.IsListed(explain(r)) != want {
			t.Errorf("with the reason %q, the host counts as listed: %t", reason, !want)
		}
	}
}
