package ingest

import "github.com/sluicemq/sluice/internal/observe/health"

// Figures are what only a door itself knows. Counts are since the start.
type Figures struct {
	Sources      int64            `json:"sources"`           // open connections, or files that are followed
	TurnedAway   int64            `json:"turned_away"`       // connections
	WaitingBytes int64            `json:"waiting_bytes"`     // not stored yet; at the MQTT door: not delivered yet
	Dropped      map[string]int64 `json:"dropped"`           // by cause
	Problem      string           `json:"problem,omitempty"` // why the door does not get on now
}

// AllDropped is the sum over the causes; 0 of nil.
func (f *Figures) AllDropped() (sum int64) {
	if f != nil {
		for _, n := range f.Dropped {
			sum += n
		}
	}
	return sum
}

// Show makes figures part of the door's status. They may be asked for from any goroutine.
func (d *Door) Show(figures func() Figures) { d.figures.Store(&figures) }

func (d *Door) shown() *Figures {
	if figures := d.figures.Load(); figures != nil {
		return new((*figures)())
	}
	return nil
}

// inputFailing is reported when a log file cannot be read, syslog lines cannot be stored, or MQTT sessions cannot be saved.
var inputFailing = health.Kind{Code: "input-failing", Severity: health.Degraded,
	Fix: "Correct the permission, limit or full disk that the error names. It is retried."}

// Problems returns the problem that the input shows in its figures, if any, and the producers that it always rejects.
func (s DoorStatus) Problems() (found []health.Problem) {
	if s.Figures != nil && s.Figures.Problem != "" {
		found = append(found, inputFailing.Problemf(s.Name, "the %s input: %s", s.Name, s.Figures.Problem))
	}
	if s.producers != nil {
		found = append(found, *s.producers...)
	}
	return found
}
