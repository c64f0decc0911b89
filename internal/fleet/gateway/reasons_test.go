package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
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
