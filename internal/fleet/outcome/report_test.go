package outcome

import "testing"

func FuzzReportedRangesStaySortedAndBounded(f *testing.F) {
	f.Add(`{"start":2,"next":9,"ranges":[[7,20,2],[0,8,3],[4,5,4],[6,1,99]]}`)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseReport([]byte(text))
		if err != nil {
			return
		}
		all := r.After(Report{Next: 5, Ranges: Ranges{{0, 5, Consumed}}}, false).Ranges
		for i, each := range all {
			if i == maxRanges || each.From >= each.To || each.To > r.Next || i > 0 && each.From < all[i-1].To || all.At(each.From) != each.State {
				t.Fatalf("%s gives %v", text, all)
			}
		}
	})
}
