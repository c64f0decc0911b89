package edge

import (
	"encoding/json"
	"io"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// state is the file edge.json, or one change in its journal.
type state struct {
	header
	Rows forward.Rows `json:"rows"`
}

// A header is the part of the file that only Open changes.
type header struct {
	ID     string  `json:"id"`
	Epoch  string  `json:"epoch"`
	Copies *copies `json:"copies,omitempty"` // nil in a change that leaves them alone
}

func (s *state) check() error { return cargo.CheckEdge(s.ID) }

// StreamJSON writes the state as one line of JSON. It implements statefile.Streamer.
func (s *state) StreamJSON(w io.Writer) error {
	head, err := json.Marshal(s.header)
	if err != nil {
		return err
	}
	return s.Rows.WriteJSON(w, string(head[:len(head)-1])+`,"rows":{`, "}}")
}

// maxChangeTopics is the number of topics above which a change is saved by rewriting the file. A
// journal line is built in memory, and the file is not.
const maxChangeTopics = 1000

// save makes changed rows durable. Only the table calls it.
func (e *Edge) save(changed forward.Rows) (err error) {
	if len(changed) > maxChangeTopics {
		err = e.file.Rewrite(e.whole())
	} else {
		err = e.file.Save(&state{e.unsaved, changed}, e.whole)
	}
	if segment.NoSpace(err) && e.file.TakesWhole() { // the state has outgrown the old snapshot that this one overwrites
		err = e.o.Spool.UseBallast(func() error { return e.file.Rewrite(e.whole()) })
	}
	if err == nil {
		e.unsaved.Copies = nil
	}
	return err
}

func (e *Edge) whole() *state { return &state{e.header, e.table.Rows()} }
