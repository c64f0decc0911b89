package httpapi

import (
	"slices"
	"testing"
)

func TestWritesNameTheirDocuments(t *testing.T) {
	const actions = `{"index":{"_id":"a"}}
{"_id":"in a document"}
{"delete":{"_index":"other","_id":4711}}
{"index":{}}
{}
{ "update" : { "_id" : "\u00e4" } }
{}
{"create":{"_id":null}}
{}
`
	inBulk := []Write{{"index", "orders", "a"}, {"delete", "other", "4711"}, {}, {"update", "orders", "ä"}, {}}
	for r, want := range map[*Request][]Write{
		post("/orders/_bulk", actions): inBulk,
		post("/orders/_bulk", encodedAs("gzip", actions), "Content-Encoding", "gzip"): inBulk,
		post("/orders/_doc/ä", "{}"):       {{"index", "orders", "ä"}},
		post("/es/orders/_update/7", "{}"): {{"update", "orders", "7"}},
		post("/orders/_create/7/", "{}"):   {{"create", "orders", "7"}},
		post("/orders/_doc", "{}"):         nil,
		post("/hook", actions):             nil,
	} {
		if got := Of(r).Writes(r); !slices.Equal(got, want) {
			t.Errorf("%s: got %v", r.URL, got)
		}
	}
}
