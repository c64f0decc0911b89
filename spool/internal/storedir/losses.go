package storedir

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Loss is a range of the log or of a queue that damage destroyed.
type Loss struct {
	Topic string `json:"topic,omitempty"` // of a queue; empty for the log
	Queue int32  `json:"queue,omitempty"`
	From  int64  `json:"from"` // log offset in bytes, or queue offset
	To    int64  `json:"to"`   // exclusive
	Cause string `json:"cause"`
	At    int64  `json:"at"`             // time of detection, ms since 1970
	File  string `json:"file,omitempty"` // quarantined copy, relative to the store's directory
}

// CauseLostEnd is the Cause of a loss at the log's end.
const CauseLostEnd = "the log ends before what was durable"

// LossFile is the name of the loss log.
const LossFile = "losses.json"

// maxLosses bounds the loss log. The oldest entries are dropped first.
const maxLosses = 1000

type lossLog struct {
	mu    sync.Mutex
	file  *state.File
	list  []Loss
	dirty bool

	repairs atomic.Pointer[[]Repair] // replaced under mu
}

type lossDocument struct {
	Losses  []Loss   `json:"losses"`
	Repairs []Repair `json:"repairs,omitempty"`
}

// DecodeLosses decodes the content of LossFile.
func DecodeLosses(data []byte) ([]Loss, error) {
	var doc lossDocument
	if err := segment.DecodeState(data, &doc); err != nil {
		return nil, err
	}
	return doc.Losses, nil
}

// LoadLosses reads the loss log. Call it once, before RecordLoss.
func (d *Dir) LoadLosses() error {
	l := &d.losses
	l.file = state.NewFile(d.StateFS(), d.Path(LossFile), d.Logger)
	loaded, err := state.LoadJSON[lossDocument](l.file, nil)
	if loaded != nil {
		l.list = loaded.Losses
		d.loadRepairs(loaded.Repairs)
	}
	return err
}

// MessagesLost is reported when a range of the store was damaged.
var MessagesLost = health.Kind{
	Code: "messages-lost", Severity: health.Degraded,
	Fix: "Check the disk and whatever else writes to the store; losses.json lists all ranges. Then run 'sluice status dismiss'.",
}

func (l *Loss) problem() health.Problem {
	if l.Topic == "" {
		return MessagesLost.Problemf("commitlog", "the log has lost the bytes from offset %d to %d: %s", l.From, l.To, l.Cause)
	}
	return MessagesLost.Problemf(l.Topic, "queue %d of %s has lost the messages at offsets %d to %d: %s", l.Queue, l.Topic, l.From, l.To-1, l.Cause)
}

// RecordLoss adds a loss in memory. It ignores a known range, which a repeated recovery reports again.
func (d *Dir) RecordLoss(loss Loss) {
	l := &d.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.ContainsFunc(l.list, func(known Loss) bool {
		return known.Topic == loss.Topic && known.Queue == loss.Queue && known.From == loss.From && known.To == loss.To
	}) {
		return
	}
	loss.At = d.Now().UnixMilli()
	l.list = append(l.list, loss)
	if len(l.list) > maxLosses {
		l.list = slices.Delete(l.list, 0, len(l.list)-maxLosses)
	}
	l.dirty = true
	p := loss.problem()
	if n := l.count(loss.Topic); n > 1 { // p replaces the problem of the earlier ones
		p.Cause += fmt.Sprintf("; this is the last of %d lost ranges", n)
	}
	d.State.Report(p)
}

// ForgetSoleLoss durably removes a loss of the log and its problem, unless the log has had others.
func (d *Dir) ForgetSoleLoss(loss Loss) error {
	l := &d.losses
	l.mu.Lock()
	i := slices.Index(l.list, loss)
	sole := i >= 0 && loss.Topic == "" && l.count("") == 1
	if sole {
		l.list, l.dirty = slices.Delete(l.list, i, i+1), true
	}
	l.mu.Unlock()
	if !sole {
		return nil
	}
	d.SaveLosses() // a power cut now leaves only the problem
	_, err := d.State.DismissProblems(loss.problem().Subject)
	return err
}

// count returns the number of losses of a topic, or of the log if topic is empty.
func (l *lossLog) count(topic string) (n int) {
	for _, loss := range l.list {
		if loss.Topic == topic {
			n++
		}
	}
	return n
}

// SaveLosses makes the recorded losses durable. A failure is only logged, so that it stops nothing
// else; the next call retries.
func (d *Dir) SaveLosses() {
	l := &d.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	// The problems first: a range that the loss log has is not reported again.
	if !d.State.Save() || !l.dirty {
		return
	}
	if err := l.file.Save(state.JSON(lossDocument{l.list, d.Repairs()})); err != nil {
		d.Logger.Error("cannot save the loss log", "err", err)
		return
	}
	l.dirty = false
}

// Losses returns the recorded losses, oldest first.
func (d *Dir) Losses() []Loss {
	d.losses.mu.Lock()
	defer d.losses.mu.Unlock()
	return slices.Clone(d.losses.list)
}

// LossTotals returns the number of losses and the log bytes that they cover.
func (d *Dir) LossTotals() (count, logBytes int64) {
	d.losses.mu.Lock()
	defer d.losses.mu.Unlock()
	for _, loss := range d.losses.list {
		if loss.Topic == "" {
			logBytes += loss.To - loss.From
		}
	}
	return int64(len(d.losses.list)), logBytes
}
