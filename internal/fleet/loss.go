package fleet

import (
	"slices"
	"time"
)

// A LossMark identifies an edge's newest gap record. It shows a loss of unknown size, and one by which a restored
// edge reaches its former count. Marks are only compared for equality, so the edge's clock may be wrong.
type LossMark int64

const (
	unknownLoss LossMark = iota // the report has no mark
	noLoss                      // there is no recent record
	firstLossMark
	maxLossMark = 1<<21 - 1 // three bytes in a report
)

// SetLost sets Lost, and the LossMark of a gap record that began at newest, which is zero if there is none.
func (f *Figures) SetLost(messages int64, newest time.Time) {
	f.Lost, f.LossMark = messages, noLoss
	if !newest.IsZero() {
		f.LossMark = firstLossMark + LossMark(uint64(newest.UnixMicro())%uint64(maxLossMark-firstLossMark))
	}
}

// lossCodes are the problems that mean a loss, which may have no gap record.
var lossCodes = []string{
	"backlog-deleted", "dead-letters-damaged", "downlink-gap", "messages-lost", "messages-missed", "no-subscriber", "upstream-loss",
}

// showsNewLoss reports whether the figures show a loss that those of the previous report did not. In doubt it says
// yes: for any loss in a first report, for which previous is nil, and for any that a restored edge has.
func (f *Figures) showsNewLoss(previous *Figures) bool {
	if previous == nil {
		previous = &Figures{LossMark: noLoss}
	}
	for _, code := range f.Codes() {
		if slices.Contains(lossCodes, code) && !slices.Contains(previous.Codes(), code) {
			return true
		}
	}
	switch {
	case f.LossMark == noLoss && f.Lost == 0: // any gaps are of superseded messages
		return false
	case f.LossMark == unknownLoss || previous.LossMark == unknownLoss:
		return f.Gaps > 0 && f.Gaps != previous.Gaps
	}
	return f.Lost != previous.Lost || f.LossMark != noLoss && f.LossMark != previous.LossMark
}
