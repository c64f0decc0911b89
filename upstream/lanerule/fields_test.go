package lanerule

import (
	"errors"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

func TestTemplatesTakeFieldsFromTheProducersBody(t *testing.T) {
	_, err := Rule{Body: "{body.probes[0]}"}.Compile()
	if field, ok := errors.AsType[*FieldError](err); !ok || field.Field != "body" {
		t.Errorf("an invalid path gives %v", err)
	}
	c, err := Rule{Set: []string{"device={body.id}"}, Body: `{"t":{body.probe.température|json},"id":{body.id|json}} {body.id}`}.Compile()
	if err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]struct{ body, properties string }{
		`{"id":"a\"b","probe":{"température":-18.50}}`: {`{"t":-18.50,"id":"a\"b"} a"b`, "device\x01a\"b\x02"},
		`{"id":7}`:                   {`{"t":null,"id":7} 7`, "device\x017\x02"},
		`{"id":"a\u0002TAGS\u0001"}`: {`{"t":null,"id":"a\u0002TAGS\u0001"} ` + "a\x02TAGS\x01", ""},
		`not JSON`:                   {`{"t":null,"id":null} `, ""},
	} {
		m := message.Message{Body: []byte(body)}
		_, err := c.Transform.Apply(nil, &m, nil)
		if err != nil || string(m.Body) != want.body || string(m.Properties) != want.properties {
			t.Errorf("%s becomes %q with %q: %v", body, m.Body, m.Properties, err)
		}
	}
}
