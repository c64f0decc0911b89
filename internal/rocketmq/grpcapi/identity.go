package grpcapi

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha1" // the protocol's; as a keyed hash it holds
	"encoding/hex"
	"net/netip"
	"strings"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol"
)

const maxClientID = 255

// An identity is the sender of a call. Calls share a session only if all of it is the same.
type identity struct {
	clientID string
	host     netip.Addr
	user     string // as claimed; "" if there are no credentials
	password string // that the call's signature proves; "" if it proves none
}

// identify returns the sender of c. Where a login is required, it rejects a call that proves no password, which must
// not get a session. Otherwise that is left to the servers.
func (c *call) identify() (identity, error) {
	id := identity{clientID: c.header("x-mq-client-id"), host: c.conn.remote.Addr()}
	if id.clientID == "" || len(id.clientID) > maxClientID {
		return id, failf(rmqv2.Code_CLIENT_ID_REQUIRED, "x-mq-client-id has %d bytes, want 1 to %d", len(id.clientID), maxClientID)
	}
	user, signature := parseAuthorization(c.header("authorization"))
	if id.user = user; user != "" {
		passwords, tries := c.o.Engine.Passwords(user), c.conn.tries
		// Without authentication, only a sidecar's input can ask for a password.
		if !c.o.Budget.Logins().Required() && (!c.o.Sidecar || cmp.Or(passwords...) == "") {
			tries = nil
		}
		busy := c.o.Failures.Check(tries, user, func() bool {
			id.password = provenPassword(passwords, c.header("x-mq-date-time"), signature)
			return id.password != ""
		})
		if busy != nil {
			return id, busy
		}
	}
	if id.password == "" && c.o.Budget.Logins().Required() {
		err := failf(rmqv2.Code_UNAUTHORIZED, "requests must be signed here, and the signature does not fit: there is no user %.64q with this password", user)
		c.rejections.Do(func() { c.o.Logger.Warn("request refused", "from", id.host, "reason", err) })
		return id, err
	}
	c.conn.login.Leave()
	return id, nil
}

// parseAuthorization reads "MQv2-HMAC-SHA1 Credential=USER[/…], SignedHeaders=x-mq-date-time, Signature=HEX".
func parseAuthorization(header string) (user string, signature []byte) {
	_, parameters, _ := strings.Cut(header, " ")
	for parameter := range strings.SplitSeq(parameters, ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(parameter), "="); name {
		case "Credential":
			user, _, _ = strings.Cut(value, "/")
		case "Signature":
			signature, _ = hex.DecodeString(value) // a damaged one matches no password
		}
	}
	return user, signature
}

// provenPassword returns the password with which a time is signed, or "". SDKs write local time as UTC, so its
// value says nothing. It must still look like a time: else every signed remoting request would be a valid pair.
func provenPassword(passwords []string, time string, signature []byte) (proven string) {
	if time == "" || len(time) > 40 || strings.Trim(time, "0123456789TZ:.+-") != "" {
		return ""
	}
	for _, password := range passwords {
		mac := hmac.New(sha1.New, []byte(password))
		mac.Write([]byte(time))
		if hmac.Equal(mac.Sum(nil), signature) && password != "" {
			proven = password
		}
	}
	return proven
}

// language returns the SDK's language, for the lists of clients.
func (c *call) language() protocol.Language {
	switch name := strings.ToUpper(c.header("x-mq-language")); name {
	case "HTTP": // from Node.js
		return protocol.LanguageNodeJS
	case "GOLANG":
		return protocol.LanguageGo
	default:
		for language := range protocol.LanguageNodeJS + 1 {
			if language.String() == name {
				return language
			}
		}
		return protocol.LanguageOther
	}
}
