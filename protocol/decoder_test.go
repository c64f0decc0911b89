package protocol

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func frameWith(header, body string) []byte {
	return slices.Clip(append(binary.BigEndian.AppendUint32(nil, uint32(len(header))), header+body...))
}

// checkSameAsDecode decodes a frame with d into a reused Command, and without d into a new one.
func checkSameAsDecode(t *testing.T, d *Decoder, reused *Command, frame []byte) {
	t.Helper()
	describe := func(c *Command, err error) string {
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%d %d %d %d %d %d %q %q %q", c.Coding, c.Code, c.Flag, c.Opaque, c.Version, c.Language, c.Remark, c.Fields, c.Body)
	}
	var plain Command
	model := string(d.header)
	got, want := describe(reused, d.Decode(reused, frame)), describe(&plain, plain.Decode(frame))
	if got != want {
		t.Fatalf("%q after %q\n got: %s\nwant: %s", frame, model, got, want)
	}
	slices.Reverse(reused.Fields) // a guard may sort them
	clear(frame)                  // the next read overwrites it
}

func TestDecoderAgreesOnEveryChangedByte(t *testing.T) {
	fixture.Slow(t)
	headers := append(slices.Clip(compactHeaders), `{"opaque":1,"extFields":{"a":"1"},"code":3,"opaque":22,"extFields":{"b":"2","b":""}}`)
	var d Decoder
	var c Command
	for _, header := range headers {
		for i := range len(header) + 1 {
			checkSameAsDecode(t, &d, &c, frameWith(header[:i], ""))
			for _, text := range []string{"", `"`, `\`, "0", `","z":"`} {
				for _, changed := range []string{header[:i] + text + header[i:], header[:i] + text + header[min(i+1, len(header)):]} {
					checkSameAsDecode(t, &d, &c, frameWith(header, "body"))
					checkSameAsDecode(t, &d, &c, frameWith(changed, ""))
				}
			}
		}
	}
}

func TestDecoderAgreesOnRandomSeries(t *testing.T) {
	fixture.Slow(t)
	rng := rand.New(rand.NewPCG(3, 4))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	values, opaque, fields := make([]string, maxVarying+4), "0", 3
	var d Decoder
	var c Command
	for range 10_000 {
		switch rng.IntN(50) {
		case 0:
			fields = rng.IntN(len(values) + 1)
		case 1:
			checkSameAsDecode(t, &d, &c, (&Command{Coding: Binary, Code: 10, Opaque: 5}).AppendTo(nil)[4:])
		case 2, 3, 4, 5, 6:
			opaque = pick("7", "71", "007", "2147483647", "2147483648", "-1", "")
		}
		values[rng.IntN(len(values))] = strings.Repeat("x", rng.IntN(12)) + pick("", "", "y", `\u0001`, `k\u0002\u0001v`, `\"`, `\\`, `\u00e9`)
		var ext []string
		for i, value := range values[:fields] {
			ext = append(ext, fmt.Sprintf(`"%c":"%s"`, 'a'+i, value))
		}
		checkSameAsDecode(t, &d, &c, frameWith(`{"code":310,"opaque":`+opaque+`,"extFields":{`+strings.Join(ext, ",")+`}}`, pick("", "body")))
		if len(opaque) != 2 || opaque == "-1" {
			opaque = fmt.Sprint(rng.IntN(1000))
		}
	}
}

func TestDecoderKeepsItsModelForSimilarSends(t *testing.T) {
	const header = `{"code":310,"opaque":%d,"extFields":{"b":"T","e":"%d","i":"UNIQ_KEY\u0001%X\u0002"}}`
	var d Decoder
	var c Command
	for i := range 20 {
		checkSameAsDecode(t, &d, &c, frameWith(fmt.Sprintf(header, i, i%4, i), "body"))
	}
	if want := fmt.Sprintf(header, 0, 0, 0); string(d.header) != want || len(d.varying) != 3 {
		t.Errorf("the model is %s with %d varying values, want %s with 3", d.header, len(d.varying), want)
	}
}

func FuzzDecoder(f *testing.F) {
	for _, header := range compactHeaders {
		f.Add(header, strings.Replace(header, "0", "12", 2), strings.ReplaceAll(header, `\u0001`, "="))
	}
	f.Fuzz(func(t *testing.T, first, second, third string) {
		var d Decoder
		var c Command
		for _, header := range []string{first, second, third, first} {
			checkSameAsDecode(t, &d, &c, frameWith(header, ""))
		}
	})
}

func TestSendHeaderAgreesWithTheBinder(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	values := []string{"0", "7", "12", "-1", "true", "2147483648", "", "x", ":"}
	for range 5000 {
		var c Command
		for key := range strings.FieldsSeq("a b c d e f g h i j k l m n o A e " + FieldSequence) {
			if rng.IntN(30) > 0 {
				c.AddField(key, values[rng.IntN(4+rng.IntN(30)/25*5)])
			}
		}
		var fast, bound SendMessageRequestV2
		b := binder{from: c.Fields}
		bound.bind(&b)
		if err := fast.decode(c.Fields); (err == nil) != (b.err == nil) || err == nil && fmt.Sprint(fast) != fmt.Sprint(bound) {
			t.Fatalf("%q gives %v, %v; want %v, %v", c.Fields, fast, err, bound, b.err)
		}
	}
}
