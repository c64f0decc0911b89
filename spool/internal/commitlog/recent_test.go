package commitlog

import (
	"slices"
	"testing"
)

func TestSummaryReader(t *testing.T) {
	var l Log
	for i := range int64(recentCapacity + 10) {
		l.recent.addBlank(i*100, i*100+100)
	}
	l.recent.addBlank((recentCapacity+20)*100, (recentCapacity+21)*100) // the records before it have no summary
	const end = (recentCapacity + 10) * 100
	tests := map[string]struct {
		pos, limit int64
		want       []int64 // where they begin
	}{
		"the oldest ones":      {1100, 1400, []int64{1100, 1200, 1300}},
		"around the ring":      {end - 1100, end - 800, []int64{end - 1100, end - 1000, end - 900}},
		"not whole":            {1100, 1299, []int64{1100}},
		"forgotten":            {500, 9000, nil},
		"in the middle of one": {1150, 9000, nil},
		"up to a gap":          {end - 100, end * 2, []int64{end - 100}},
		"in a gap":             {end, end * 2, nil},
		"after a gap":          {(recentCapacity + 20) * 100, end * 2, []int64{(recentCapacity + 20) * 100}},
		"after all":            {end * 2, end * 3, nil},
		"empty range":          {1100, 1100, nil},
	}
	for name, test := range tests {
		for _, memory := range []int64{0, 5, 11, recentCapacity, 1 << 40} {
			r := SummaryReader{next: memory}
			var got []int64
			for _, n := range r.Read(&l, test.pos, test.limit) {
				got = append(got, n.Offset)
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("%s, remembering %d: %v, want %v", name, memory, got, test.want)
			}
		}
	}
	if n := len(new(SummaryReader).Read(&l, 1100, end)); n != summariesPerRead {
		t.Errorf("one read returned %d summaries", n)
	}
}
