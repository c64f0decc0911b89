package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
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
	Text     string         `json:"text"` // see configs.StoredOverlay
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
	overlay := overlayOf(saved.Version, configs.OverlayAsOrdered(saved.Text))
	overlay.Base, overlay.Stored = saved.Base, overlay.Text != ""
	return overlay, err
}

// upgradeSaved gives an overlay that an earlier release has saved its base.
func (o *Overlays) upgradeSaved() {
	saved := *o.saved.Load()
	next := saved
	next.Base = cmp.Or(saved.Base, o.agent.config.Load().OverlayBase())
	if next != saved {
		o.save(next)
	}
}

// fallbacks returns what applies in place of an overlay that does not fit, the best first. The edge's own streams could
// drop the backlog that the overlay has allowed. So the last one has none, and each stream drains under its saved policy.
func fallbacks(overlay configs.Overlay) []configs.Overlay {
	overlay.StreamsOnly = true
	noStreams := overlay
	noStreams.Text = "sidecar.streams: []"
	return []configs.Overlay{overlay, noStreams}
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
	for _, fallback := range fallbacks(l.Overlay) {
		l.Overlay = fallback
		if c, err := l.Load(); err == nil {
			return c, reason
		}
	}
	return own, reason
}

// restoreOverlay puts the saved overlay into force: at the start, and on a slave whose master has saved a new one.
// If a local edit or another release has made the overlay invalid, it applies the first of the fallbacks that fits.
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
	for _, fallback := range fallbacks(overlay) {
		_, err = a.process.SetOverlay(reload.OverlayStep{Overlay: fallback})
		if err == nil {
			break
		}
	}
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
	if mode, _ := a.State(); mode == fleet.Off {
		return found
	}
	for _, omission := range a.config.Load().OverlayOmissions() {
		p := health.ConfigNotInForce.Problemf(omission.Key, "this release has left out a part of the overlay from the core: %s", omission)
		p.Fix = "Upgrade the edge again, or apply an overlay without that key with 'sluice edge apply' at the core."
		found = append(found, p)
	}
	err := a.overlayError.Load()
	if err == nil {
		return found
	}
	p := health.ConfigNotInForce.Problemf(OverlayFile, "the overlay from the core is not in force, except for streams that fit: %v", *err)
	p.Fix = "Apply one that fits with 'sluice edge apply' at the core, or correct the edge's file and restart it."
	return append(found, p)
}
