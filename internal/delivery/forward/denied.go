package forward

import (
	"errors"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// Forbidden reports whether a RocketMQ server has accepted the credentials and denied a permission. Only the text
// tells that from wrong credentials.
func Forbidden(err error) bool {
	cause, ok := errors.AsType[*protocol.Error](err)
	return ok && cause.Code == protocol.NoPermission && strings.Contains(cause.Error(), DenialText)
}

// DenialText is in the text of each error for which Forbidden holds.
const DenialText = "has no permission to access"
