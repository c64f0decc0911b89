package gateway

import (
	"bufio"
	"encoding/binary"

	"github.com/sluicemq/sluice/protocol"
)

// provesLogin reports whether a server's next frame shows that it has accepted a signature. The gateway has no
// passwords, so this is how it learns of the login of an edge without a certificate. It consumes nothing.
func provesLogin(in *bufio.Reader) bool {
	start, err := in.Peek(frameStart)
	if err != nil {
		return false
	}
	frame, err := in.Peek(min(frameStart+int(binary.BigEndian.Uint32(start[4:])&0xFFFFFF), in.Size()))
	var resp protocol.Command
	if err != nil || resp.Decode(frame[4:]) != nil || !resp.IsResponse() {
		return false
	}
	switch resp.ResponseCode() {
	case protocol.NoPermission, protocol.RequestCodeNotSupported, protocol.InvalidParameter, protocol.MessageIllegal,
		protocol.GoAway, protocol.ServiceNotAvailable, protocol.SystemError, protocol.SystemBusy:
		return false // a server also sends these before it checks a signature
	}
	return true
}
