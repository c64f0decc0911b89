package archive

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
)

// The mark of a copy would make the timer of the new store skip its own waiting messages.
func TestImportedDelayedMessageReplacesNoOther(t *testing.T) {
	from, to, path := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "x.sluice")
	m := message.Message{Topic: message.TopicWheelTimer, Body: []byte("later")}
	m.SetProperty(message.PropertyRealTopic, "orders")
	want := string(m.Properties)
	m.SetProperty(message.PropertyTimerRollTimes, "1")
	m.SetProperty(duetime.PropertyRolledFrom, "7")
	s, err := spool.Open(options(from))
	if err != nil {
		t.Fatal(err)
	}
	var b spool.Batch
	_, err = b.Add(s.Queue(m.Topic, 0), &m)
	err = errors.Join(err, s.Append(&b), s.WaitDurable(t.Context(), b.End()), stop(t.Context(), s))
	_, exportErr := save(t, from, path, ExportOptions{})
	_, importErr := Import(t.Context(), ImportOptions{Path: path, Store: options(to)})
	imported, openErr := offline.Open(to)
	if err := errors.Join(err, exportErr, importErr, openErr); err != nil {
		t.Fatal(err)
	}
	defer imported.Close()
	var got string
	_, err = imported.Walk(t.Context(), offline.Walk{Record: func(v *message.View) bool {
		got += string(v.Properties())
		return true
	}})
	if err != nil || got != want {
		t.Errorf("the properties are %q, want %q: %v", got, want, err)
	}
}
