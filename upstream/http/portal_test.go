package http

import (
	"crypto/tls"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

var loginPage = "<!--" + strings.Repeat(" ", 8<<10) + "-->\n<!DOCTYPE html><title>Log in</title>"

func TestLoginPageIsNoDeliveryToAnAPI(t *testing.T) {
	for i, c := range []struct {
		raw      bool
		ms       []message.Message
		response string
		waiting  int
	}{{true, withBodies("a"), loginPage, 1}, {false, relayedTo("/write"), loginPage, 1}, {true, withBodies("a"), "ok", 0}, {false, withBodies("a"), loginPage, 0}} {
		fixture.Bubble(t, func(t *testing.T) {
			d := newServer(t, func(w http.ResponseWriter, _ received) {
				w.Header().Set("Content-Type", "text/html")
				_, _ = w.Write([]byte(c.response))
			}).driver(Options{Raw: c.raw})
			if dead, waiting := deliver(t, d, c.ms); waiting != c.waiting || dead != nil {
				t.Errorf("case %d: %d wait; dead letters %v", i, waiting, dead)
			}
		})
	}
}

// behindPortal returns the driver of a webhook, and the switch of a portal that responds in its place.
func behindPortal(t *testing.T, o Options) (*Driver, *atomic.Bool) {
	var captive atomic.Bool
	return newServer(t, func(w http.ResponseWriter, _ received) {
		if captive.Load() {
			w.Header().Set("Content-Type", "text/html")
			_, _ = w.Write([]byte(loginPage))
		}
	}).driver(o), &captive
}

func TestLoginPageOverTLSIsNoDelivery(t *testing.T) {
	for _, bodies := range [][]string{{"redirect"}, {"valid", "page"}} {
		fixture.Bubble(t, func(t *testing.T) {
			const address = "127.0.0.1:8443"
			serverTLS, clientTLS := tlsConfigs(t)
			s := newServer(t, nil)
			s.serve(tls.NewListener(s.listen(address), serverTLS), func(w http.ResponseWriter, r received) {
				if r.URL.Path == "/login" || r.body == "page" {
					_, _ = w.Write([]byte(loginPage))
				} else if r.body == "redirect" {
					http.Redirect(w, r.Request, "/login", http.StatusTemporaryRedirect)
				}
			})
			dead, rest, err := drain(t, s.driver(Options{URL: "https://" + address, TLS: clientTLS}), withBodies(bodies...))
			if dead != nil || len(rest) != 1 || !strings.Contains(err.Error(), "Log in") {
				t.Errorf("%v: dead letters %v, then %v", bodies, dead, err)
			}
		})
	}
}

func possibleLosses(d *Driver) []forward.Range {
	return slices.DeleteFunc(d.Stats().Ranges, func(r forward.Range) bool { return !r.Unresolved })
}

func TestMessagesForAWebhookWaitBehindAPortal(t *testing.T) {
	for _, o := range []Options{{}, {Lines: true}} {
		fixture.Bubble(t, func(t *testing.T) {
			d, captive := behindPortal(t, o)
			ms := forwardtest.Spooled(0, 4)
			forwardtest.SendAll(t, d, ms[:1])
			captive.Store(true)
			if dead, waiting := deliver(t, d, ms[1:]); waiting != 3 || dead != nil {
				t.Fatalf("%d wait; dead letters %v", waiting, dead)
			}
			captive.Store(false)
			if dead, waiting := deliver(t, d, ms[1:]); waiting != 0 || dead != nil || len(possibleLosses(d)) > 0 {
				t.Errorf("%d wait; dead letters %v; losses %v", waiting, dead, possibleLosses(d))
			}
		})
	}
}

func TestAStartBehindAPortalIsReportedOnceTheWebhookResponds(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, captive := behindPortal(t, Options{})
		ms := forwardtest.Spooled(0, 5)
		captive.Store(true)
		forwardtest.SendAll(t, d, ms[:3])
		if lost := possibleLosses(d); len(lost) > 0 {
			t.Fatalf("a webhook may always respond with a page, but these are reported: %v", lost)
		}
		captive.Store(false)
		forwardtest.SendAll(t, d, ms[3:])
		if lost := possibleLosses(d); len(lost) != 1 || lost[0].From != 0 || lost[0].To != 3 {
			t.Errorf("reported %v, want the first three messages", lost)
		}
	})
}

func TestResponsesOfDifferentURLsAreNotCompared(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, page := behindPortal(t, Options{URL: "/{offset}"})
		ms := forwardtest.Spooled(0, 3)
		for i := range ms {
			page.Store(i != 1)
			forwardtest.SendAll(t, d, ms[i:i+1])
		}
		if lost := possibleLosses(d); len(lost) > 0 {
			t.Errorf("reported %v", lost)
		}
	})
}
