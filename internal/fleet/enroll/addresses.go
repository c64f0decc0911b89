package enroll

import (
	"path/filepath"
	"slices"
	"strings"
)

// UnknownAddress stands for the gateways in the configuration of a pair's host that has yet to copy the identity.
// It is never dialed.
const UnknownAddress = "core.invalid:443"

// SavedAddresses returns the gateways in the identity in dir or in the sidecar's store, and whether that edge has
// joined. An identity that only release f62e4ff has used has none. It changes nothing, so the edge may be running.
func SavedAddresses(dir, store string) (addresses []string, joined bool) {
	r, _ := readRecord(filepath.Join(dir, hostFile)) // OpenMember reports errors
	if pair, _ := readRecord(filepath.Join(store, PairFile)); !r.supersedes(&pair) {
		r = pair
	}
	return r.Addresses, r.joined()
}

// Addresses returns the gateways in the identity.
func (m *Member) Addresses() []string { return m.saved().Addresses }

// HasAddress reports whether a list has an address. Host names are not case-sensitive.
func HasAddress(addresses []string, address string) bool {
	return slices.ContainsFunc(addresses, func(a string) bool { return strings.EqualFold(a, address) })
}
