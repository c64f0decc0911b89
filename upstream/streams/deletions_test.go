package streams

import "testing"

func TestDeletionThatIsFoundAgainCountsOnce(t *testing.T) {
	deletion := func(from, to int64) Gap {
		return Gap{Stream: DefaultStream, Topic: "readings", Upstream: "db", Cause: StoreFull, From: from, To: to, Count: to - from}
	}
	b := new(book).clone()
	for _, g := range []Gap{deletion(10, 20), deletion(10, 20), deletion(10, 35), deletion(20, 40), deletion(50, 51)} {
		if !b.has(&g) {
			b.cutKnownStart(&g)
			b.add(g)
		}
	}
	if lost := b.Lost[DefaultStream][StoreFull].Messages; lost != 31 {
		t.Errorf("%d messages count as lost, want 31", lost)
	}
}
