package redact

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestQuotationsAreWithheld(t *testing.T) {
	for text, want := range map[string]string{
		"no quotation":                        "no quotation",
		"422: " + Quote("a» iban «b") + "; x": "422: «withheld»; x",
		Quote("a") + " and " + Quote("b"):     "«withheld» and «withheld»",
		Quote("hub: " + Quote("iban") + "!"):  "«withheld»",
		"422: «cut off in the ib":             "422: «withheld»",
		"401" + Quote(""):                     "401",
	} {
		if got := Quotes(text); got != want {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
	if got := Reason("of an older release: iban") + Reason("422: «iban»") + Reason(""); got != "«withheld»422: «withheld»" {
		t.Errorf("the reasons become %s", got)
	}
	err := QuoteIn(fmt.Errorf("code 1: iban: %w", io.EOF), "iban")
	if err.Error() != "code 1: «iban»: EOF" || !errors.Is(err, io.EOF) {
		t.Errorf("the error is %v", err)
	}
}

func TestValuesAreReplacedInTextsAndSettings(t *testing.T) {
	var v Values
	for value, shownAs := range map[string]string{"plant-07": "${SITE}", "plant-07-key": "${KEY}", `to"ken1`: "${T}", "sluice": "${USER}", "8080": "${PORT}"} {
		v.Add(value, shownAs)
	}
	body := `{"topic":"plant-07","value":"plant-07","e":"run sluice at :8080 with plant-07-key, \u00abiban\u00bb","log":"user=\"to\\\"ken1\""}`
	want := `{"topic":"plant-07","value":"${SITE}","e":"run sluice at :8080 with ${KEY}, «withheld»","log":"user=\"${T}\""}`
	if got := string(JSON([]byte(body), v.Withhold)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzJSON(f *testing.F) {
	f.Add(`{"a":"b\\","c\n":["\u00ab"]}`, `x»"\`)
	f.Add(`"\`, "«")
	f.Fuzz(func(t *testing.T, document, words string) {
		same := JSON([]byte(document), func(_, text string) string { return text })
		upper := JSON([]byte(document), func(_, text string) string { return strings.ToUpper(text) })
		if string(same) != document || json.Valid(same) && !json.Valid(upper) {
			t.Errorf("%q becomes %q and %q", document, same, upper)
		}
		body, _ := json.Marshal(map[string]string{"error": "422: " + Quote(words+"!")})
		if got := string(JSON(body, (*Values)(nil).Withhold)); got != `{"error":"422: «withheld»"}` {
			t.Errorf("%s becomes %s", body, got)
		}
	})
}
