package filter

import (
	"testing"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
)

const fieldsBody = `{"celsius":-18.5,"whole":5.0,"zero":-0.0,"id":9007199254740993,"quoted":"21.5","state":"on","open":true,
	"shut":false,"none":null,"air-temp":3,"probes":[{"c":1e1}]}`

func TestFieldsOfABody(t *testing.T) {
	properties := message.AppendProperty(nil, "limit", "-19.5")
	properties = message.AppendProperty(properties, "unit", "C")
	for sql, want := range map[string]bool{
		"body.celsius > -19": true, "body.celsius > -18": false, "body.celsius = -18.5": true, "-body.celsius > 18": true,
		"body.celsius BETWEEN -19 AND -18": true, "body.celsius > limit": true, "body.whole = 5": true, "body.zero >= 0": true,
		"body.id = 9007199254740993": true, "body.id = 9007199254740992": false, "body.id IN ('9007199254740993')": true,
		"body.quoted > 21": true, "body.quoted = '21.5'": true, "body.air-temp = 3 -- a comment": true, "body.probes.0.c = 10": true,
		"body.state = 'on'": true, "body.state IN ('on', 'off')": true, "body.state STARTSWITH 'o'": true, "body.state <> 'on'": false,
		"body.open": true, "NOT body.open": false, "NOT body.shut": true, "body.shut = FALSE": true, "TRUE = body.open": true,
		"body.none IS NULL": true, "body.missing IS NULL": true, "body.missing <> 1": false, "NOT body.missing": false,
		"body.state > 1": false, "NOT (body.state > 1)": false, "body.state > 1 OR body.open": true, "body IS NULL": true,
		"-body.celsius > unit OR body.open": true, "-body.id > unit OR body.open": true,
	} {
		p, err := ParseWithFields(sql)
		if err != nil {
			t.Errorf("%s: %v", sql, err)
		} else if got := p.MatchWithBody(properties, bodyfield.Body{Bytes: []byte(fieldsBody)}); got != want {
			t.Errorf("%s is %v", sql, got)
		}
	}
}

func TestInvalidFields(t *testing.T) {
	for _, sql := range []string{"body. > 1", "body.a[0] > 1", "body.a. > 1"} {
		if _, err := ParseWithFields(sql); err == nil {
			t.Errorf("%s is accepted", sql)
		}
	}
	if _, err := Parse("body.celsius > 1"); err == nil {
		t.Error("a consumer's filter can name a field")
	}
}

// The fields of a body that is not JSON are like those that are missing.
func FuzzFields(f *testing.F) {
	f.Add("body.celsius > -19 OR NOT body.open AND body.state IN ('on')")
	f.Fuzz(func(t *testing.T, sql string) {
		p, err := ParseWithFields(sql)
		if err != nil {
			return
		}
		matches := func(body string) bool { return p.MatchWithBody(nil, bodyfield.Body{Bytes: []byte(body)}) }
		matches(fieldsBody)
		if matches(fieldsBody+",") != matches("{}") {
			t.Error("a field of an invalid body is not NULL")
		}
	})
}
