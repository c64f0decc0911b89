package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/reload"
	"github.com/sluicemq/sluice/spool/segment"
)

// OverlayFile is the path of the saved overlay within the sidecar's store, so that both hosts of a pair have it.
// Slaves of earlier releases accept an unknown file only in this directory.
const OverlayFile = "lanes/overlay.json"

// A savedOverlay is the content of OverlayFile, which is replaced as a whole. An attempt is counted before its
// overlay is applied, and the text is saved after its health window. So a power cut leaves the last good overlay,
// and an overlay that kills the process is not tried forever.
type savedOverlay struct {
	Version  fleet.Version  `json:"version"`
	Text     string         `json:"text"`
	Previous fleet.Version  `json:"previous"`
	Decision fleet.Decision `json:"decision,omitzero"`
	Base     string         `json:"base,omitempty"` // see configs.Overlay

	Tried    fleet.Version `json:"tried,omitempty"` // the last roll-out; empty if it has succeeded
	Attempts int           `json:"attempts,omitempty"`
	Failure  string        `json:"failure,omitempty"` // set once no further attempt is made
}

// overlayOf returns the overlay for the configuration loader. An empty text means no overlay.
func overlayOf(v fleet.Version, text string) configs.Overlay {
	if text == "" {
		return configs.Overlay{}
	}
	return configs.Overlay{Name: "overlay " + cmp.Or(string(v), "file"), Text: text}
}

// readOverlay returns the overlay in a sidecar's store, and changes nothing. fsys may be nil.
func readOverlay(c *configs.Config, storeDir string, fsys segment.FS) (configs.Overlay, error) {
	var saved savedOverlay
	if !c.Has(configs.RoleSidecar) {
		return configs.Overlay{}, nil
	}
	_, err := state.NewFile(cmp.Or(fsys, segment.OS()), filepath.Join(storeDir, OverlayFile), nil).Read(func(data []byte) error { return json.Unmarshal(data, &saved) })
	overlay := overlayOf(saved.Version, saved.Text)
	overlay.Base = saved.Base
	return overlay, err
}

// saveMissingBase completes an overlay that was saved by a release without bases.
func (o *Overlays) saveMissingBase() {
	saved, base := *o.saved.Load(), o.agent.config.Load().OverlayBase()
	if saved.Base == "" && base != "" {
		saved.Base = base
		o.save(saved)
	}
}

// Overlaid returns the configuration own, which l has loaded, with the overlay that is saved in storeDir. If the overlay
// cannot be read or applied, it returns the reason, and own with at most the overlay's streams.
func Overlaid(l configs.Loader, own *configs.Config, storeDir string) (c *configs.Config, reason error) {
	l.Overlay, reason = readOverlay(own, storeDir, nil)
	if reason != nil && fleet.Mode(own.Sidecar.Remote) != fleet.Off {
		return own, reason
	}
	if l.Overlay.Text == "" {
		return own, nil
	}
	if c, reason = l.Load(); reason == nil {
		return c, nil
	}
	l.Overlay.StreamsOnly = true
	c, _ = l.Load() // the first error is the reason
	return cmp.Or(c, own), reason
}

// restoreOverlay puts the saved overlay into force: at the start, and on a slave whose master has saved a new one.
// If a local edit has made the overlay invalid, it applies only the overlay's streams, and fails if those are invalid too.
func (a *Agent) restoreOverlay() error {
	overlay, err := readOverlay(a.process.Config(), a.storeDir, a.fs)
	if err != nil {
		return nil //nolint:nilerr // opening the store reports a file that is lost or cannot be read
	}
	_, err = a.process.SetOverlay(reload.OverlayStep{Overlay: overlay})
	if err == nil || errors.Is(err, reload.ErrBusy) {
		a.overlayError.Store(nil)
		return err
	}
	a.overlayError.Store(new(err))
	overlay.StreamsOnly = true
	_, err = a.process.SetOverlay(reload.OverlayStep{Overlay: overlay})
	return err
}

// FollowOverlay puts the saved overlay into force at each notification, until ctx ends. A slave notifies changed
// when it has received OverlayFile.
func (a *Agent) FollowOverlay(ctx context.Context, changed wake.Signal) {
	for changed.Wait(ctx) {
		switch err := a.restoreOverlay(); {
		case errors.Is(err, reload.ErrBusy):
			wake.Sleep(ctx, time.Second)
			changed.Notify()
		case err != nil:
			a.overlayError.Store(&err)
		}
	}
}

// Problems returns the local changes that the overlay hides, and a problem while the saved overlay is not fully in force.
func (a *Agent) Problems() []health.Problem {
	var found health.List
	for _, edit := range a.config.Load().HiddenEdits() {
		p := health.ConfigNotInForce.Problemf(edit.Key, "the configuration file is not fully in force: %s", edit)
		p.Fix = "Add the change to the overlay with 'sluice edge apply' at the core, or undo it and run 'sluice reload'."
		found = append(found, p)
	}
	err := a.overlayError.Load()
	if mode, _ := a.State(); err == nil || mode == fleet.Off {
		return found
	}
	p := health.ConfigNotInForce.Problemf(OverlayFile, "the overlay from the core is not in force, except for streams that fit: %v", *err)
	p.Fix = "Apply one that fits with 'sluice edge apply' at the core, or correct the edge's file and restart it."
	return append(found, p)
}
