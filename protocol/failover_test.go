package protocol

import (
	"reflect"
	"testing"
)

func FuzzRouteTerms(f *testing.F) {
	f.Add("7", `{"broker-a":3,"broker-b":0}`)
	f.Add("-1", `{"broker-a":"x"}`)
	f.Add("", "[")
	f.Fuzz(func(t *testing.T, version, terms string) {
		var received, again Command
		received.AddField(FieldMastersVersion, version)
		received.AddField(FieldTerms, terms)
		info := RouteTermsOf(&received)
		if len(info.Terms) == 0 {
			info.Terms = nil
		}
		info.AddTo(&again)
		if got := RouteTermsOf(&again); !reflect.DeepEqual(got, info) {
			t.Errorf("encoded %+v, decoded %+v", info, got)
		}
	})
}
