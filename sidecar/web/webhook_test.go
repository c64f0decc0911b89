package web

import (
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func TestWebhookParametersBecomeProperties(t *testing.T) {
	for query, want := range map[string]map[string]string{
		"ordering_key=lora&event=up":             {message.PropertyShardingKey: "lora", "event": "up"},
		"split=lines&RSSI=-90&DEVICE_ID=7&uid=1": {"RSSI": "-90", "DEVICE_ID": "7", "uid": "1"},
		"port=1&port=2&flag&=x":                  {"port": "1,2"},
		"event=up&property.event=mine":           {"event": "mine"},
		"property_id=4&data.temp=5":              {"property_id": "4", "data.temp": "5"},

		"token=s&api_key=s&X-Amz-Signature=s&u=s&p=s&event=up": {"event": "up"},
		"property.token=wanted&partition_key=7":                {"token": "wanted", "partition_key": "7"},

		"WAIT=false&_SYS_MSG_PRIORITY_=1": {"HTTP_QUERY_WAIT": "false", "HTTP_QUERY__SYS_MSG_PRIORITY_": "1"},
		"SLUICE_SUBJECT=s&MQTT_TOPIC=m":   {"HTTP_QUERY_SLUICE_SUBJECT": "s", "HTTP_QUERY_MQTT_TOPIC": "m"},
		"HTTP_RELAY_REQUEST=POST+/write":  {"HTTP_QUERY_HTTP_RELAY_REQUEST": "POST /write"},
		"INNER_MULTI_DISPATCH=q":          {"HTTP_QUERY_INNER_MULTI_DISPATCH": "q"},
	} {
		d, e := recordingDoor(t, Options{})
		w := sample{query: query, body: "x"}.postTo(t, d)
		if w.Code != http.StatusOK || len(e.Stored()) != 1 {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		} else if got := message.ParseProperties(e.Stored()[0].Properties); !maps.Equal(got, want) {
			t.Errorf("%s: %v", query, got)
		}
	}
}

func TestNearMissOfAParameterIsRejected(t *testing.T) {
	for name := range strings.FieldsSeq(`orderingKey ordering-key orderng_key order_key __SHARDINGKEY Tag tags TAGS keys ID dealy DELAY
		spilt Property.a properties.a propery.a prop.a ttl SLUICE_TTL Idempotency-Key`) {
		d, e := recordingDoor(t, Options{})
		w := sample{query: "event=up&" + name + "=1", body: "x"}.postTo(t, d)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), name) || len(e.Stored()) > 0 {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
}

func FuzzWebhookSetsNoReservedPropertyOrCredential(f *testing.F) {
	for _, name := range []string{"event", "token", "TIMER_DELAY_MS", "SLUICE_EDGE", "HTTP_CONTENT_ENCODING"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		values := url.Values{name: {"1"}}
		if strings.HasPrefix(name, propertyPrefix) || attributeHeaders[name] != "" || adoptParameters(values) != nil {
			return
		}
		for parameter := range values {
			property, ok := strings.CutPrefix(parameter, propertyPrefix)
			if !ok || ingest.Reserved(property) || property == httpprops.ContentEncoding || httpprops.IsCredential(name) {
				t.Errorf("%q has become %q", name, parameter)
			}
		}
	})
}
