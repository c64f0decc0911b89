package timeshift_test

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/timeshift"
)

func TestShiftAppliesUpToTheNext(t *testing.T) {
	shifts := timeshift.Parse("100:-5000,300:0,400:7")
	for offset, want := range map[int64]int64{99: 0, 100: -5000, 299: -5000, 300: 0, 999: 7} {
		if got := shifts.At(offset); got != want {
			t.Errorf("at %d: got %d, want %d", offset, got, want)
		}
	}
}

func TestBoundMovesOnlyEarlierRecordsBack(t *testing.T) {
	c := timeshift.Correction{Shifts: timeshift.Parse("100:7"), Bound: timeshift.ParseBound("100:5000")}
	for _, record := range []struct{ offset, storeTime, want int64 }{{99, 9000, 5000}, {99, 4000, 4000}, {100, 9000, 9007}} {
		if got := c.StoredAt(record.offset, record.storeTime); got != record.want {
			t.Errorf("%+v: got %d", record, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"", "0:1", "100:-5000,300:0", "1:,", "9223372036854775808:1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		shifts := timeshift.Parse(text)
		if again := timeshift.Parse(shifts.String()); !slices.Equal(shifts, again) {
			t.Errorf("%q gives %v, and then %v", text, shifts, again)
		}
		bound := timeshift.ParseBound(text)
		if again := timeshift.ParseBound(bound.String()); bound != again {
			t.Errorf("%q gives %v, and then %v", text, bound, again)
		}
	})
}
