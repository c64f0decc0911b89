package clock

import "testing"

func TestTimeNamespaceWithAnOffsetIsAnotherClock(t *testing.T) {
	for offsets, want := range map[string]string{
		"":                              "",
		"monotonic 0 0\nboottime 7 0\n": "",
		"monotonic     3600         0\nboottime 0 0\n": "+3600.0",
	} {
		if got := offsetSuffix(offsets); got != want {
			t.Errorf("%q gives %q, want %q", offsets, got, want)
		}
	}
}
