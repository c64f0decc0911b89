package storedir

import (
	"encoding/json"
	"errors"
	"slices"
	"sync"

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

// LossFile is the name of the loss log.
const LossFile = "losses.json"

// maxLosses bounds the loss log. The oldest entries are dropped first.
const maxLosses = 1000

type lossLog struct {
	mu    sync.Mutex
	file  *segment.StateFile
	list  []Loss
	dirty bool
}

type lossDocument struct {
	Losses []Loss `json:"losses"`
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
	l.file = segment.NewStateFile(d.FS, d.Path(LossFile))
	_, fallback, err := l.file.Load(func(data []byte) (err error) {
		l.list, err = DecodeLosses(data)
		return err
	})
	if errors.Is(err, segment.ErrStateLost) {
		d.Logger.Error("cannot read the loss log; starting an empty one", "err", err)
		return d.Quarantine(LossFile, LossFile+".bak")
	}
	if fallback != nil {
		d.Logger.Error("losses loaded from the backup", "err", fallback)
	}
	return err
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
}

// SaveLosses makes the recorded losses durable. A failure is only logged, so that it stops nothing
// else; the next call retries.
func (d *Dir) SaveLosses() {
	l := &d.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.dirty {
		return
	}
	data, err := json.Marshal(lossDocument{l.list})
	if err == nil {
		err = l.file.Save(segment.EncodeState(data))
	}
	if err != nil {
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
