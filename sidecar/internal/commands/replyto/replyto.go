// Package replyto is the return address of a request that a downlink has fetched. The address is stored with the
// request, and the reply brings it back, so the sidecar keeps no state for it. It grants nothing: the input checks
// the local client's rights, and the upstream checks those of the sidecar.
package replyto

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// clientPrefix and a token are the REPLY_TO_CLIENT of a fetched request, which RocketMQ's clients copy into the reply.
const clientPrefix = "SLUICE_REPLY:"

// separator occurs in no property and no name.
const separator = "\x01"

// ErrMalformed is the error for a token that no downlink has written.
var ErrMalformed = protocol.Errorf(protocol.InvalidParameter, "cannot reply: the address is not that of a request; use it exactly as the command has it")

// An Address says where the reply to one request goes.
type Address struct {
	Downlink        string
	Topic           string // the local one
	Cluster, Broker string // of the upstream
	Client          string // the request's REPLY_TO_CLIENT there
	Correlation     string
	LogOffset       int64 // of the request at Broker
}

// Token encodes a as a text that fits one level of an MQTT topic or of a URL's path.
func (a Address) Token() string {
	fields := []string{a.Downlink, a.Topic, a.Cluster, a.Broker, a.Client, a.Correlation, strconv.FormatInt(a.LogOffset, 10)}
	return base64.RawURLEncoding.EncodeToString([]byte(strings.Join(fields, separator)))
}

// ClientID returns the REPLY_TO_CLIENT of the stored request.
func (a Address) ClientID() string { return clientPrefix + a.Token() }

// Parse is the reverse of Token.
func Parse(token string) (Address, error) {
	const fields = 7
	text, err := base64.RawURLEncoding.DecodeString(token)
	f := strings.SplitN(string(text), separator, fields)
	if err != nil || len(f) != fields || bytes.ContainsRune(text, '\x02') {
		return Address{}, ErrMalformed
	}
	offset, err := strconv.ParseInt(f[6], 10, 64)
	if err != nil {
		return Address{}, ErrMalformed
	}
	return Address{Downlink: f[0], Topic: f[1], Cluster: f[2], Broker: f[3], Client: f[4], Correlation: f[5], LogOffset: offset}, nil
}

// TokenOf returns the token in the properties of a fetched request or of its reply, or "".
func TokenOf(properties []byte) string {
	client, _ := message.Property(properties, message.PropertyReplyToClient)
	if token, ok := bytes.CutPrefix(client, []byte(clientPrefix)); ok {
		return string(token)
	}
	return ""
}
