package rocketmq

import (
	"fmt"
	"net"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// rejectsLogin reports whether an error response rejects the credentials. Its code also stands for a missing permission
// and other errors.
func rejectsLogin(resp *protocol.Command) bool {
	reason := errcode.ReasonOf(resp.Err())
	return reason == errcode.LoginRejected || reason == errcode.ApacheLoginRejected
}

// A loginObserver tells a Link which servers accept the credentials. RocketMQ has no login; each request is signed.
type loginObserver struct{ link *link.Link }

// observe is a remoting.ClientOptions.OnOutcome.
func (o loginObserver) observe(addr string, request protocol.RequestCode, resp *protocol.Command, err error) {
	if err != nil {
		if link.IsCertificateError(err) {
			o.link.Rejected(addr, err)
		}
		return
	}
	switch resp.ResponseCode() {
	case protocol.Success:
		// A name server may accept what its brokers reject. Apache's checks no credentials.
		if request != protocol.GetRouteInfoByTopic && request != protocol.GetBrokerClusterInfo {
			o.link.Accepted(addr)
		}
	case protocol.NoPermission, protocol.SystemError:
		if rejectsLogin(resp) {
			// Only the text is kept. A failed dial must not look like a response.
			o.link.Revoked(addr, fmt.Errorf("%s has rejected the login: %.500s", addr, responseError(resp).Error()))
		}
	}
}

func hostsOf(addresses []string) (hosts []string) {
	for _, address := range addresses {
		if host, _, err := net.SplitHostPort(address); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
