//go:build release

package release

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestReleasedExportIsImported(t *testing.T) {
	t.Parallel()
	eachRelease(t, since(firstRelease), testExportIsImported)
}

func testExportIsImported(t *testing.T, released *version) {
	const topics, perTopic = 3, 30
	e := newOfflineEdge(t)
	e.editConfig("default_queues: 1", "default_queues: 7")
	e.start(released)
	for i := range topics {
		e.post(fmt.Sprint("topic-", i), numbered("exported", perTopic)...)
	}
	e.Stop()
	source, file := filepath.Join(e.data, "sidecar"), filepath.Join(t.TempDir(), "messages.sluice")
	released.run(t, "spool", "export", source, file)
	want := dump(t, released, source)
	if len(want) != topics*perTopic {
		t.Fatalf("the released store has %d messages, want %d", len(want), topics*perTopic)
	}

	// Repeating an import adds nothing, whichever version ran it first.
	for _, first := range []*version{current, released} {
		store := t.TempDir()
		first.run(t, "spool", "import", file, store, "--segment", "256KiB")
		current.run(t, "spool", "import", file, store)
		current.run(t, "spool", "verify", store)
		if got := dump(t, current, store); !reflect.DeepEqual(got, want) {
			t.Errorf("first import by the %s binary: its %d messages differ from the %d exported", first.name, len(got), len(want))
		}
	}
}

// dumpedMessage has the fields that an import into an empty store preserves.
type dumpedMessage struct {
	Topic, ID, Tag, Keys, Born, Body string
	Queue, Offset                    int64
	Properties                       map[string]string
}

func dump(t *testing.T, v *version, store string) (messages []dumpedMessage) {
	for line := range strings.Lines(v.run(t, "spool", "dump", store)) {
		messages = append(messages, decode[dumpedMessage](t, line))
	}
	return messages
}
