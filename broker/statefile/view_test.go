package statefile

import (
	"maps"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

// A slave reads its table again after the master has deleted a row, so the two views share nothing.
func TestSinceAViewWithOtherBranches(t *testing.T) {
	row := new(int)
	old := NewTable(protocol.DataVersion{}, map[string]*int{"deleted": row}, TableOptions[int, struct{}]{}).View()
	if got := maps.Collect(new(View[int]).Since(old)); len(got) != 0 {
		t.Errorf("an empty view has the new rows %v", got)
	}
}
