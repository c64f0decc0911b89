package history

import "testing"

// CheckForwarded demands that the upstream has every message of the places in the
// sidecar's queues, once, and each queue in order.
// whole says that there are no others.
func CheckForwarded(t *testing.T, who string, places map[string]Place, whole bool, upstream Contents) {
	t.Helper()
	type progress struct {
		upQueue int32
		next    int64 // least local offset that may come
	}
	local := map[int32]progress{}
	seen, forwarded := map[string]bool{}, 0
	for upQueue, records := range upstream {
		for i, r := range records {
			at, known := places[r.key]
			switch {
			case r.offset != int64(i) || whole && !known:
				t.Fatalf("%s: queue %d has %s at offset %d, where %d is due; known to the sidecar: %v", who, upQueue, r.key, r.offset, i, known)
			case seen[r.key]:
				t.Fatalf("%s: queue %d has %s a second time at offset %d", who, upQueue, r.key, r.offset)
			}
			seen[r.key] = true
			if !known {
				continue
			}
			forwarded++
			p, begun := local[at.queue]
			if begun && p.upQueue != upQueue {
				t.Errorf("%s: local queue %d is spread over the queues %d and %d", who, at.queue, p.upQueue, upQueue)
			}
			if at.offset < p.next || whole && at.offset > p.next {
				t.Fatalf("%s: local queue %d: offset %d came where %d is due", who, at.queue, at.offset, p.next)
			}
			local[at.queue] = progress{upQueue, at.offset + 1}
		}
	}
	if forwarded != len(places) {
		t.Errorf("%s: %d messages are lost", who, len(places)-forwarded)
	}
	t.Logf("%s: %d messages of %d", who, forwarded, len(places))
}
