package rocketmq

import (
	"fmt"
	"net"
	"regexp"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/protocol"
)

// loginRemark matches the remarks with which Sluice, Apache 5 and Apache 4 reject credentials. Their codes also
// stand for a missing permission and other errors.
var loginRemark = regexp.MustCompile(`the signature does not fit|requests must be signed here|User:\S+ is (disabled|not found)|` +
	`[Cc]heck signature failed|username cannot be null|No acl config for|No accessKey is configured`)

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
		if cause := responseError(resp).Error(); loginRemark.MatchString(cause) {
			// Only the text is kept. A failed dial must not look like a response.
			o.link.Revoked(addr, fmt.Errorf("%s has rejected the login: %.500s", addr, cause))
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
