package sidecar

import (
	"slices"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/protocol"
)

// Codes lists the request codes that the RocketMQ door answers.
func Codes() []protocol.RequestCode {
	codes := broker.ForwardingCodes()
	for code := range new(rocketDoor).routes() {
		codes = append(codes, code)
	}
	slices.Sort(codes)
	return codes
}
