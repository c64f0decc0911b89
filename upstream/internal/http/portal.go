package http

import (
	"fmt"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/internal/delivery/forward"
)

// This file tells a delivery from the login page of a captive portal, which also has status 200. An API never responds
// with a web page, but a webhook may. Its pages are therefore doubted only if it has responded without one too.

// A pageHistory has how a webhook has acknowledged messages since the driver was made.
type pageHistory struct {
	mu          sync.Mutex
	withoutPage map[string]bool                  // by local topic
	withPage    map[forward.Source]forward.Range // what pages have acknowledged, until the topic is in withoutPage
}

// checkPage returns an error if a 2xx response is a web page that the right server would not send.
func (r *request) checkPage(resp *response) error {
	const advice = "check url, and whether the network or a proxy wants a login"
	d, source := r.d, r.t.Source
	switch {
	case r.ticketed, strings.Contains(r.call.header.Get("Content-Type"), "form"):
	case d.o.Raw || r.target != "":
		if resp.page {
			return fmt.Errorf("%w, but with a web page; %s", resp, advice)
		}
	case d.url.Server.TLS, d.url.PerMessage: // no portal can respond, or the responses are not comparable
	case !resp.page && isHTML(resp.header) && resp.cutOff: // it may have been one
	case !resp.page:
		for _, lost := range d.pages.distrust(source.Topic) {
			d.o.Logger.Warn("earlier responses were web pages, so a network's login page may have taken messages", "topic", source.Topic)
			d.Ledger().Report(lost.Source, lost.From, lost.To, forward.CauseUpstreamLost)
		}
	case !d.pages.accept(forward.Range{Source: source, From: r.slots[0].Offset, To: r.slots[len(r.slots)-1].Offset + 1}):
		return fmt.Errorf("%w, but with a web page, unlike before; %s; if the server has changed, restart the sidecar", resp, advice)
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
