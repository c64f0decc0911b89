package statefile_test

import (
	"log/slog"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/spool/segment"
)

// interruptedFS calls a function before each read of a journal.
type interruptedFS struct {
	segment.FS
	interrupt func()
}

func (f interruptedFS) ReadFile(name string) ([]byte, error) {
	if strings.HasSuffix(name, ".journal") {
		f.interrupt()
	}
	return f.FS.ReadFile(name)
}

func TestReadCopyReadsAgainWhenFilesAreReplacedMeanwhile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "table.json")
	writer := statefile.New(segment.OS(), name, slog.New(slog.DiscardHandler), (*table).check)
	state, changes := rows(1), 0
	reader := interruptedFS{segment.OS(), func() {
		if changes--; changes >= 0 {
			state.Rows[strconv.Itoa(len(state.Rows))] = map[int32]int64{0: 1}
			if err := save(writer, state); err != nil {
				t.Fatal(err)
			}
		}
	}}
	if got, err := statefile.ReadCopy(reader, name, (*table).check); got != nil || err != nil {
		t.Errorf("a state that was never saved: %v, %v", got, err)
	}
	if err := save(writer, state); err != nil {
		t.Fatal(err)
	}
	changes = 2
	if got, err := statefile.ReadCopy(reader, name, (*table).check); err != nil || len(got.Rows) != 3 {
		t.Errorf("after two changes during the read: %v, %v", got, err)
	}
	changes = 100
	if got, err := statefile.ReadCopy(reader, name, (*table).check); err == nil {
		t.Errorf("files that change during every read give %v", got)
	}
}

func TestWithSharesTheOtherRowsAndLeavesTheOriginal(t *testing.T) {
	before := statefile.NewCopy[int, table]().With(map[string]*int{"kept": new(1), "changed": new(2)})
	after := before.With(map[string]*int{"changed": new(3)})
	changed := maps.Collect(after.View().Since(before.View()))
	if len(changed) != 1 || *changed["changed"] != 3 || after.View().Len() != 2 || *before.View().Get("changed") != 2 {
		t.Errorf("the changed rows are %v", changed)
	}
}
