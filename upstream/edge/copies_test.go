package edge

import (
	"strings"
	"testing"
)

func TestEachPlaceBeginsACopy(t *testing.T) {
	first := (*copies)(nil).continued("a", 100)
	if first.at(99) != 0 || first.at(100) == 0 || first.continued("a", 200) != first {
		t.Fatalf("an upgrade or a restart changes ids: %+v", first)
	}
	moved, cloned := first.continued("b", 200), first.continued("b", 200)
	if moved.at(199) != first.at(199) || moved.at(200) == first.at(200) || moved.at(200) == cloned.at(200) {
		t.Errorf("%+v continues as %+v and %+v", first, moved, cloned)
	}
	if cut := moved.continued("b", 150); len(cut.List) != 2 || cut.at(149) != first.at(149) || cut.at(150) == first.at(150) {
		t.Errorf("after the log was cut: %+v", cut)
	}
	if unknown := first.continued("", 200).continued("", 200).continued("", 300); len(unknown.List) != 3 {
		t.Errorf("without a place: %+v", unknown)
	}
}

func TestTheListOfCopiesIsBounded(t *testing.T) {
	var c *copies
	for end := range int64(maxCopies + 10) {
		c = c.continued("", end)
	}
	if len(c.List) != maxCopies || c.at(0) == 0 {
		t.Errorf("%d copies, the first %+v", len(c.List), c.List[0])
	}
}

func TestFormerEdgeIDsAreKeptAndBounded(t *testing.T) {
	c := (*copies)(nil).continued("a", 0)
	for id := range strings.FieldsSeq("1 2 3 4 5 6 4 4") {
		c = c.continued("", 0).named(id)
	}
	if got := strings.Join(c.Edges, " "); got != "2 3 5 6 4" || c.named("4") != c {
		t.Errorf("the ids are %s", got)
	}
}
