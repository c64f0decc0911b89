package clients

import (
	"net/url"
	"strings"
)

// addressPrefix begins the address of a user's client.
const addressPrefix = "SLUICE_USER:"

// Address returns the name under which a user's client gets replies and holds locks. Clients choose their ids, and
// those of different users can be the same. Without a user, the address is the id, unless that looks like an address.
func Address(user, clientID string) string {
	if user == "" && !strings.HasPrefix(clientID, addressPrefix) {
		return clientID
	}
	return addressPrefix + url.QueryEscape(user) + "/" + clientID
}

// SplitAddress is the reverse of Address.
func SplitAddress(address string) (user, clientID string) {
	rest, scoped := strings.CutPrefix(address, addressPrefix)
	escaped, clientID, found := strings.Cut(rest, "/")
	user, err := url.QueryUnescape(escaped)
	if !scoped || !found || err != nil {
		return "", address
	}
	return user, clientID
}
