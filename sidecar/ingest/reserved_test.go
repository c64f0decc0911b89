package ingest

import (
	"errors"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

// pairs encodes "A=1 B=2" as message properties.
func pairs(text string) []byte {
	return []byte(strings.NewReplacer("=", "\x01", " ", "\x02").Replace(text + " "))
}

const allReserved = "a=1 SLUICE_FROM=core SLUICE_VIA=x SLUICE_EDGE=child SLUICE_SEQ=s SLUICE_LOCAL=1 SLUICE_DEAD_LETTER=7 " +
	"SLUICE_TTL=9s SLUICE_SUBJECT=s SLUICE_NEW=1 SLUICE_FROM=again b=SLUICE_FROM"

func TestScreen(t *testing.T) {
	for name, c := range map[string]struct {
		group, topic, props, want string
		err                       error
	}{
		"plain":    {"app", "t", "a=1", "a=1", nil},
		"producer": {"app", "t", allReserved, "a=1 SLUICE_TTL=9s SLUICE_SUBJECT=s b=SLUICE_FROM", nil},
		"sidecar": {"SLUICE_SIDECAR_7", "t", allReserved,
			"a=1 SLUICE_VIA=x SLUICE_EDGE=child SLUICE_DEAD_LETTER=7 SLUICE_TTL=9s SLUICE_SUBJECT=s b=SLUICE_FROM SLUICE_ORIGIN=child", nil},
		"producer's gap":       {"app", "SLUICE_GAPS", "a=1", "", errGapTopic},
		"gap without an edge":  {"SLUICE_SIDECAR", "SLUICE_GAPS", "a=1", "", errGapTopic},
		"gap of another group": {"app", "SLUICE_GAPS", "SLUICE_EDGE=child", "", errGapGroup},
		"relayed gap":          {"SLUICE_SIDECAR", "SLUICE_GAPS", "SLUICE_EDGE=child", "SLUICE_EDGE=child SLUICE_ORIGIN=child", nil},
		"gap relayed twice":    {"SLUICE_SIDECAR", "SLUICE_GAPS", "SLUICE_ORIGIN=far SLUICE_EDGE=child", "SLUICE_ORIGIN=far SLUICE_EDGE=child", nil},
	} {
		got, err := Screen(nil, []byte(c.group), c.topic, pairs(c.props))
		if !errors.Is(err, c.err) || err == nil && string(got) != string(pairs(c.want)) {
			t.Errorf("%s: got %q, %v; want %q, %v", name, got, err, c.want, c.err)
		}
	}
}

func TestScreenDoesNotAllocate(t *testing.T) {
	dst, props := make([]byte, 0, 1024), pairs(allReserved+" SLUICE_A_NAME_TOO_LONG_FOR_A_BUFFER_ON_THE_STACK=1")
	for _, topic := range []string{"t", "SLUICE_GAPS"} {
		group := []byte(sidecarGroup)
		if n := testing.AllocsPerRun(10, func() { _, _ = Screen(dst, group, topic, props) }); n != 0 {
			t.Errorf("%s: %v allocations per message", topic, n)
		}
	}
}

func TestDownlinkedMessageCannotBeMarkedLocal(t *testing.T) {
	m := Message{Encoded: pairs("SLUICE_LOCAL=1 SLUICE_FROM=core")}
	if got := m.encode(nil); string(got) != string(pairs("SLUICE_FROM=core")) {
		t.Errorf("stored properties are %q", got)
	}
}

func FuzzScreen(f *testing.F) {
	f.Add(pairs(allReserved))
	f.Add([]byte("\x02SLUICE_FROM\x01a\x01b\x02\x01SLUICE_VIA\x01x"))
	f.Fuzz(func(t *testing.T, props []byte) {
		got, err := Screen(nil, []byte("app"), "t", props)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"SLUICE_FROM", "SLUICE_VIA", "SLUICE_EDGE", "SLUICE_SEQ", "SLUICE_LOCAL"} {
			if _, ok := message.Property(got, name); ok {
				t.Errorf("%s survives in %q", name, got)
			}
		}
	})
}
