package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/internal/state"
	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/reload"
	"github.com/sluicemq/sluice/spool/segment"
)

// overlayFile is in the sidecar's store, so that both hosts of a pair have it. Slaves of earlier releases accept an
// unknown file only in this directory.
const overlayFile = "lanes/overlay.json"

// A savedOverlay is the content of that file, which is replaced as a whole. An attempt is counted before its
// overlay is applied, and the text is saved after its health window. So a power cut leaves the last good overlay,
// and one that kills the process is not tried forever.
type savedOverlay struct {
	Version  fleet.Version `json:"version"`
	Text     string        `json:"text"`
	Previous fleet.Version `json:"previous"`

	Tried    fleet.Version `json:"tried,omitempty"` // the last roll-out, unless that has passed
	Attempts int           `json:"attempts,omitempty"`
	Failure  string        `json:"failure,omitempty"` // set once no further attempt is made
}

func overlayOf(v fleet.Version, text string) configs.Overlay {
	if text == "" {
		return configs.Overlay{}
	}
	return configs.Overlay{Name: "overlay " + cmp.Or(string(v), "file"), Text: text}
}

func overlayPath(c *configs.Config) string {
	return filepath.Join(StoreDir(c, configs.RoleSidecar), overlayFile)
}

// SavedOverlay returns the overlay in a sidecar's store, and changes nothing. fsys may be nil.
func SavedOverlay(c *configs.Config, fsys segment.FS) (configs.Overlay, error) {
	var saved savedOverlay
	if !c.Has(configs.RoleSidecar) {
		return configs.Overlay{}, nil
	}
	_, err := state.NewFile(cmp.Or(fsys, segment.OS()), overlayPath(c), nil).Read(func(data []byte) error { return json.Unmarshal(data, &saved) })
	return overlayOf(saved.Version, saved.Text), err
}

// restoreOverlay puts the saved overlay into force: at the start, and at a slave whose master has saved another.
// It returns false if it must be called again.
func (a *agent) restoreOverlay() bool {
	overlay, err := SavedOverlay(a.node.Config(), a.node.options.FS)
	if err == nil {
		_, err = a.node.reloader.SetOverlay(reload.OverlayStep{Overlay: overlay})
	}
	switch {
	case errors.Is(err, reload.ErrBusy):
		return false
	case err != nil && !errors.Is(err, segment.ErrStateLost): // the store reports that
		a.unusable.Store(&err)
	default:
		a.unusable.Store(nil)
	}
	return true
}

// followOverlay calls restoreOverlay at each signal.
func (a *agent) followOverlay(ctx context.Context, changed wake.Signal) {
	for changed.Wait(ctx) {
		if !a.restoreOverlay() && wake.Sleep(ctx, time.Second) {
			changed.Notify()
		}
	}
}

func (a *agent) Problems() []health.Problem {
	err := a.unusable.Load()
	if mode, _ := a.State(); err == nil || mode != fleet.Manage {
		return nil
	}
	p := configNotInForce.Problemf(overlayFile, "the overlay from the core is not in force: %v", *err)
	p.Fix = "Apply one that fits with 'sluice edge apply' at the core, or correct the edge's file and restart it."
	return health.List{p}
}
