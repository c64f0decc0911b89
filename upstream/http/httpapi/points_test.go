package httpapi

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

var accepted = time.Unix(1800000000, 123456000)

// datedBodies has @ where a timestamp is added.
var datedBodies = []string{
	"t v=1@", "t v=1@\n", "t v=1@\r\nt v=2@\r\n", "  t,a=b  v=1,w=2i@ \n", "t v=1 5\nt v=2@\nt v=3 -5\n",
	`a\ b,c=d\ e f\ g=1@`, `t text="a 1"@`, "t text=\"a\nt v=1\n\",v=2@\n", `t text="a\" 1"@`, `t text="a\\"@` + "\nt v=1@",
	`t,a="b v=1@` + "\nt v=2@", `t a"b=1@` + "\nt v=2@", "# a comment\n\n \nt v=1@", "nonsense\nt v=1@",
	"t v=1 5", `t text="a b" 5`, `t text="open`, `t v=1\`, "",
}

func TestOnlyPointsWithoutATimestampGetOne(t *testing.T) {
	for _, marked := range datedBodies {
		for _, encoding := range []string{"", "gzip"} {
			got := DatePoints(encoding, Encode(encoding, []byte(strings.ReplaceAll(marked, "@", ""))), accepted, time.Second)
			switch want := strings.ReplaceAll(marked, "@", " 1800000000"); {
			case want == marked && got != nil:
				t.Errorf("%q is changed to %q", marked, got)
			case want != marked && string(decode(encoding, got, maxDatedBody)) != want:
				t.Errorf("%q in %q: got %q", marked, encoding, got)
			}
		}
	}
}

func TestTimestampHasThePrecisionOfItsRequest(t *testing.T) {
	for target, want := range map[string]string{
		"/write?db=a":                            "1800000000123456000",
		"/write?db=a&precision=u":                "1800000000123456",
		"/write?db=a&precision=h":                "500000",
		"/api/v2/write?bucket=a&precision=ms":    "1800000000123",
		"/api/v3/write_lp?db=a&precision=auto":   "1800000000123456000",
		"/api/v3/write_lp?db=a&precision=second": "1800000000",
		"/api/v2/write?bucket=a&precision=us":    "1800000000123456",
		"/write?db=a&precision=us":               "",
		"/write?db=a&precision=fortnight":        "",
		"/write":                                 "",
	} {
		got := ""
		if precision := Precision(post(target, "").URL); precision > 0 {
			got = strings.TrimPrefix(string(DatePoints("", []byte("t v=1"), accepted, precision)), "t v=1 ")
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", target, got, want)
		}
	}
}

func TestBodyThatWouldGrowTooLargeStaysAsItIs(t *testing.T) {
	if DatePoints("", bytes.Repeat([]byte("t v=1\n"), maxDatedBody/20), accepted, time.Nanosecond) != nil {
		t.Error("it is changed")
	}
}

func FuzzDatePoints(f *testing.F) {
	for _, marked := range datedBodies {
		f.Add([]byte(strings.ReplaceAll(marked, "@", "")))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		dated := DatePoints("", body, accepted, time.Second)
		if again := DatePoints("", dated, accepted, time.Second); again != nil {
			t.Errorf("%q became %q, and then %q", body, dated, again)
		}
		stamp := []byte(" 1800000000")
		if dated != nil && !bytes.Equal(bytes.ReplaceAll(dated, stamp, nil), bytes.ReplaceAll(body, stamp, nil)) {
			t.Errorf("%q became %q", body, dated)
		}
	})
}
