package admin

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestResetForCPPListsQueuesInOrder(t *testing.T) {
	const count = 12 // so that the map is not sorted by chance
	targets := map[int32]int64{}
	for id := range int32(count) {
		targets[id] = 0
	}
	body, err := new(Reset).clientResetBody("m00", targets, protocol.LanguageCPP)
	var list protocol.ResetOffsetList
	fixture.Must(t, err, protocol.Unmarshal(body, &list))
	var queues []int32
	for _, entry := range list.OffsetTable {
		queues = append(queues, entry.QueueID)
	}
	if len(queues) < 2 || !slices.IsSorted(queues) {
		t.Errorf("queues in an offset reset: got %v, want several in ascending order", queues)
	}
}
