package lookup

import (
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

func withChanges(field string) *protocol.Command {
	cmd := new(protocol.Command)
	cmd.AddField(FieldChanges, field)
	return cmd
}

func TestChangesConfirmOnlyWhatTheyCover(t *testing.T) {
	server := Changes{Version: 1000}
	server.Add("dropped")
	server.Add("first")
	for range maxChanges - 1 {
		server.Add("last")
	}
	for _, tt := range []struct {
		name           string
		asked, version uint64
		unchanged      bool
	}{
		{"other", 1001, 1001, true},
		{"first", 1001, 1001, false},
		{"first", 1001, 1002, true},
		{"last", 1001, server.Version - 1, false},
		{"last", 0, server.Version, true},
		{"other", 1000, 1000, false},
		{"other", 1002, 1001, false},
		{"other", 1001, server.Version + 1, false},
		{"other", 1001, 0, false},
	} {
		resp := new(protocol.Command)
		server.AddTo(resp, withChanges(strconv.FormatUint(tt.asked, 10)))
		if got := ChangesOf(resp); got.Unchanged(tt.name, tt.version) != tt.unchanged {
			t.Errorf("want %+v", tt)
		}
	}
}

func FuzzChanges(f *testing.F) {
	f.Add("7 00ff 1234", uint64(5))
	f.Add("7 0", uint64(6))
	f.Add("-1", uint64(0))
	f.Fuzz(func(t *testing.T, field string, version uint64) {
		c := ChangesOf(withChanges(field))
		c.Add("topic")
		if version != c.Version && c.Unchanged("topic", version) {
			t.Errorf("%+v confirms its last change", c)
		}
	})
}
