package http

import (
	"fmt"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file tells a delivery from the login page of a portal or a proxy, which also has status 200. An API never responds
// with a web page, but a webhook may. Its pages are therefore doubted only after a redirect, or if it has responded
// without one too.

// A pageHistory has how a webhook has acknowledged messages since the driver was made.
type pageHistory struct {
	mu          sync.Mutex
	withoutPage map[string]bool                  // by local topic
	withPage    map[forward.Source]forward.Range // what pages have acknowledged, until the topic is in withoutPage
}

// checkPage returns an error if a 2xx response is a web page that the right server would not send.
func (r *request) checkPage(resp *response) error {
	const advice = "check url, and whether the network or a proxy wants a login"
	d, source, page := r.d, r.t.Source, resp.Outcome == httpapi.WebPage
	refuse := func(detail string) error {
		return fmt.Errorf("%w, but with a web page (%s)%s", resp, redact.Quote(fmt.Sprintf("%.80s", d.client.printable(resp.Text))), detail)
	}
	switch {
	case page && resp.redirected:
		return refuse(" after a redirect; check the credentials, and if that is no login page, set url to the new address")
	case r.ticketed, r.call.api == httpapi.Other && strings.Contains(r.call.header.Get("Content-Type"), "form"):
	case d.o.Raw || r.target != "" || r.call.api != httpapi.Other:
		if page {
			return refuse("; " + advice)
		}
	case d.url.PerMessage: // the responses are not comparable
	case !page && httpapi.IsHTML(resp.header) && resp.cutOff: // it may have been one
	case !page:
		for _, lost := range d.pages.distrust(source.Topic) {
			d.o.Logger.Warn("earlier responses were web pages, so a network's login page may have taken messages", "topic", source.Topic)
			d.Ledger().Report(lost.Source, lost.From, lost.To, forward.CauseUpstreamLost)
		}
	case !d.pages.accept(forward.Range{Source: source, From: r.members[0].slot.Offset, To: r.members[len(r.members)-1].slot.Offset + 1}):
		return refuse(", unlike before; " + advice + "; if the server has changed, restart the sidecar")
	}
	return nil
}

// accept reports whether a page counts as the delivery of some messages, and then remembers them.
func (h *pageHistory) accept(r forward.Range) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.withoutPage[r.Source.Topic] {
		return false
	}
	if earlier, ok := h.withPage[r.Source]; ok {
		r.From, r.To = min(r.From, earlier.From), max(r.To, earlier.To)
	}
	h.withPage[r.Source] = r
	return true
}

// distrust ends the acceptance of pages for a topic, and returns what they have acknowledged.
func (h *pageHistory) distrust(topic string) (accepted []forward.Range) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.withoutPage[topic] {
		return nil
	}
	h.withoutPage[topic] = true
	for source, r := range h.withPage {
		if source.Topic == topic {
			accepted = append(accepted, r)
			delete(h.withPage, source)
		}
	}
	return accepted
}
