package protocol

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// compactHeaders are headers that the fast path must take.
var compactHeaders = []string{
	string(loadFrame()[4 : len(loadFrame())-1024]),
	string(pullFrame()[4:]),
	`{"code":10,"language":"GO","version":317,"opaque":2147483647,"flag":0,"remark":"","extFields":{"topic":"T","":""}}`,
	`{"code":1,"language":"RUST","remark":"a \"b\"\n","extFields":{"i":"k\u0001\u00e9\ud83c\udf89\u0002","j":"\u0001"},"extFields":{}}`,
}

// checkSameAsGeneralDecoder decodes a header into a reused Command, and without the fast path into a new one.
func checkSameAsGeneralDecoder(t *testing.T, reused *Command, header []byte) {
	t.Helper()
	describe := func(c *Command, err error) string {
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%d %d %d %d %d %q %q", c.Code, c.Flag, c.Opaque, c.Version, c.Language, c.Remark, c.Fields)
	}
	var general Command
	reused.reset(len(header))
	got, want := describe(reused, reused.decodeJSON(slices.Clip(header))), describe(&general, general.decodeAnyJSON(header))
	if got != want {
		t.Fatalf("%s\n got: %s\nwant: %s", header, got, want)
	}
}

func TestClientsHeadersTakeTheFastPath(t *testing.T) {
	for _, header := range compactHeaders {
		if !new(Command).decodeCompactJSON([]byte(header), nil) {
			t.Errorf("the fast path declined %s", header)
		}
	}
}

func TestFastPathAgreesOnEveryChangedByte(t *testing.T) {
	fixture.Slow(t)
	var c Command
	for _, header := range compactHeaders {
		for i := range len(header) + 1 {
			checkSameAsGeneralDecoder(t, &c, []byte(header[:i]))
			for _, text := range []string{"", `"`, `\`, " ", ",", ":", "{", "}", "0", "9", "-", "a", "\x00", "\xff"} {
				checkSameAsGeneralDecoder(t, &c, []byte(header[:i]+text+header[i:]))
				checkSameAsGeneralDecoder(t, &c, []byte(header[:i]+text+header[min(i+1, len(header)):]))
			}
		}
	}
}

func TestFastPathAgreesOnRandomFields(t *testing.T) {
	fixture.Slow(t)
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[min(rng.IntN(len(from)), rng.IntN(len(from)))] }
	var c Command
	for range 20_000 {
		var fields []string
		for range rng.IntN(6) {
			value := strings.Repeat("x", rng.IntN(10)) + pick("", `\u0001`, `\u0002k\u0001`, `\u000a`, `\"`, `\\`) + strings.Repeat("y", rng.IntN(10))
			fields = append(fields, `"`+pick("a", "topic", "b", "", `\u0062`)+`":`+pick(`"`+value+`"`, `"`+value+`"`, `""`, "7", "null"))
		}
		checkSameAsGeneralDecoder(t, &c, []byte(`{"code":310,"extFields":{`+strings.Join(fields, ",")+pick(`}}`, `},"opaque":12345}`)))
	}
}

func FuzzCompactJSON(f *testing.F) {
	for _, header := range compactHeaders {
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, header []byte) { checkSameAsGeneralDecoder(t, new(Command), header) })
}
