package forward

import (
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// Forbidden reports whether a RocketMQ server has accepted the credentials and denied a permission.
func Forbidden(err error) bool {
	return errcode.Is(err, protocol.NoPermission) && errcode.ReasonOf(err) == errcode.Denied
}
