package enroll

import (
	"encoding/json"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// SavedAddresses returns the gateways in the identity in dir, and whether that edge has joined. An identity that only
// release f62e4ff has used has none. It changes nothing, so the edge may be running.
func SavedAddresses(dir string) (addresses []string, joined bool) {
	var r record
	file := state.NewFile(segment.OS(), filepath.Join(dir, "identity.json"), nil)
	if found, _ := file.Read(func(data []byte) error { return json.Unmarshal(data, &r) }); !found {
		return nil, false
	}
	return r.Addresses, r.joined()
}
