package upstream

import (
	"fmt"
	"strings"
	"testing"
	"unique"

	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A message is written as its host, its number and its content, and a row as its content.
func TestJudgeGroup(t *testing.T) {
	for _, c := range []struct {
		messages, rows string
		excuse         edge.Verdict
		want           string
	}{
		{"c1a", "a", "", "[equal]"},
		{"c1a", "", "", "[missing]"},
		{"c1a", "b", "", "[different]"},
		{"c1a", "aa", "", "[equal doubled]"},
		{"c1a", "ab", "", "[equal doubled]"},
		{"c1a", "", edge.Parked, "[parked]"},
		{"c1a e1a", "a", edge.Pending, "[pending]"},
		{"c1a c1a", "aa", "", "[equal doubled]"},   // an edge has sent it twice
		{"c1a c2a", "aa", "", "[equal equal]"},     // a producer has
		{"c1a c2a", "a", "", "[equal missing]"},    // likewise
		{"c1a c2b", "b", "", "[missing equal]"},    // with one id
		{"c7a e1a e1a", "a", "", "[equal]"},        // replayed twice, through a relay
		{"c7a e1a e1a", "", "", "[missing]"},       // likewise
		{"c1a e1b", "b", "", "[equal]"},            // the edge's route has changed
		{"c1a e1a e2a", "aa", "", "[equal equal]"}, // the core has had only one of two
		{"c1a e1a", "", edge.Dropped, "[dropped]"}, // the excuse of any copy counts
	} {
		var group []lookedUp
		for m := range strings.FieldsSeq(c.messages) {
			count := forward.RowCount{Content: uint64(m[2]), InGroup: int64(len(c.rows)), Equal: int64(strings.Count(c.rows, m[2:]))}
			group = append(group, lookedUp{RowCount: count, host: unique.Make(m[:1]), number: int64(m[1])})
		}
		group[len(group)-1].excuse = c.excuse
		var got []edge.Verdict
		for _, j := range judgeGroup(group) {
			got = append(got, j.verdict)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("messages %q with rows %q are %v, want %s", c.messages, c.rows, got, c.want)
		}
	}
}
