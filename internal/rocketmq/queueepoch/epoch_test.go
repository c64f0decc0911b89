package queueepoch

import "testing"

func TestParse(t *testing.T) {
	want := Epoch{End: 10, LogOffset: 2048, Stored: -5, Expired: true, Reset: 7}
	for text, valid := range map[string]bool{
		"10.2048.-5.1.7": true, "10.2048.-5.1.7.99": true, "": false, "10.2048.-5.1": false, "-1.0.0.0.0": false, "10.x.0.0.0": false,
	} {
		if got, err := Parse([]byte(text)); valid != (err == nil) || valid && got != want {
			t.Errorf("Parse(%q) = %+v, %v", text, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("10.2048.1700000000000.0.1"))
	f.Fuzz(func(t *testing.T, text []byte) {
		e, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(e.Append(nil)); err != nil || again != e {
			t.Errorf("%+v became %+v, %v", e, again, err)
		}
	})
}
