package tracking

import "testing"

func FuzzStamp(f *testing.F) {
	f.Add("1f2e:0:3:7")
	f.Add("::")
	f.Fuzz(func(t *testing.T, text string) {
		at, ok := Stamp(text).parse()
		if again, _ := at.stamp().parse(); ok && again != at {
			t.Errorf("%q gives %v, and then %v", text, at, again)
		}
	})
}
