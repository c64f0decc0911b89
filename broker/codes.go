package broker

import (
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// Codes lists the request codes that a broker answers.
func Codes() []protocol.RequestCode {
	return codes(&parts{delays: &delays{}, lander: &lander{producePath: &producePath{}}})
}

// ForwardingCodes lists those of an engine whose messages are forwarded.
func ForwardingCodes() []protocol.RequestCode { return codes(&parts{}) }

func codes(p *parts) []protocol.RequestCode {
	table := p.table(nil)
	codes := make([]protocol.RequestCode, 0, len(table))
	for code, route := range table {
		if route.Refusal == "" {
			codes = append(codes, code)
		}
	}
	slices.Sort(codes)
	return codes
}
