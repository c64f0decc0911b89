package main

import (
	"encoding/json"
	"strings"
	"testing"

	ledger "github.com/sluicemq/sluice/upstream/streams"
)

func TestGapsShowAnUnknownSizeAsUnknown(t *testing.T) {
	var report ledger.Gaps
	if err := json.Unmarshal([]byte(`{"gaps":[{"stream":"logs","cause":"cut","count":1},{"stream":"logs","cause":"file-vanished","bytes":7}]}`), &report); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := printGaps(&out, report); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1 unknown cut", "unknown 7 file-vanished"} {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}
