package lanerule

import (
	"testing"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestBodyTemplateEndsTheProducersTypeAndTakesNoEncodedBody(t *testing.T) {
	c, err := Rule{Body: `{"v":{body}}`}.Compile()
	if err != nil {
		t.Fatal(err)
	}
	m := message.Message{Body: []byte("1")}
	m.SetProperty(httpprops.ContentType, "text/plain")
	if _, err := c.Transform.Apply(nil, &m, nil); err != nil || len(m.Properties) > 0 {
		t.Errorf("got %q and %v", m.Properties, err)
	}
	m.SetProperty(httpprops.ContentEncoding, "snappy")
	if _, err := c.Transform.Apply(nil, &m, nil); err == nil {
		t.Errorf("an encoded body becomes %q", m.Body)
	}
}
