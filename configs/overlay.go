package configs

import (
	"errors"
	"slices"

	"github.com/knadh/koanf/providers/rawbytes"
)

// An Overlay is a configuration that an edge has from its core. It wins over all other sources. It may set the
// keys with the tag overlay, and has no placeholders. A list replaces the edge's own, and a table adds to it.
// The zero value is none.
type Overlay struct {
	Name string // for origins
	Text string // YAML in UTF-8
	// StreamsOnly leaves out all but sidecar.streams, as sidecar.remote: off does. The streams always stay, because
	// the edge's own limits could drop the backlog that they have allowed.
	StreamsOnly bool
	// Fresh is set only while the overlay is first applied. Later, its order to discard a stream could hit other messages.
	Fresh bool
	// Base records what the edge's own sources said when an overlay first replaced each key. It is empty, or from
	// Config.OverlayBase. Later changes of those keys are Config.HiddenEdits.
	Base string
	// Stored says that the edge has accepted the overlay before, perhaps in a later release. The keys that this release
	// cannot read are then left out, and are Config.OverlayOmissions.
	Stored bool
}

const overlayKeys = "an overlay can set only log.level and, below sidecar, streams, removed_streams, routes, commands, downlinks, " +
	"the limits of inputs other than syslog, and the rate, daily_budget, linger, fresh_share, profile and profiles of an upstream"

// Check returns the Problems of an overlay that is about to be rolled out: those that it would have at any edge, and old names of keys.
func (o Overlay) Check() error {
	b, err := Loader{}.fileLayers(nil)
	if err == nil {
		err = b.overlay(o, false)
	}
	if err != nil {
		return err
	}
	b.reportExpansions(false)
	return b.problems.err()
}

// OverlayOmissions returns what this release has left out of a stored overlay. It is also among the Notes.
func (c *Config) OverlayOmissions() []Problem { return c.omissions }

func (b *layers) overlay(o Overlay, oldNames bool) error {
	if o.Text == "" {
		return nil
	}
	s := b.newSource(Origin{Source: FromFile, Name: o.Name})
	s.env = newEnvironment(nil)
	s.env.overlay, s.streamsOnly, s.lenient = true, o.StreamsOnly, o.Stored
	s.oldNames = oldNames
	if err := b.load(rawbytes.Provider([]byte(o.Text)), s, s); err != nil {
		return err
	}
	b.took(s)
	b.omissions = s.omissions
	for _, p := range s.omissions {
		b.notes = append(b.notes, "left out: "+p.String())
	}
	return nil
}

// parseOverlaid is Parse with an overlay. The edge's own sources must be valid alone, because the core can take it back.
func (l Loader) parseOverlaid(file []byte) (*Config, error) {
	own, err := l.parse(file, Overlay{})
	if err != nil || l.Overlay.Text == "" {
		return own, err
	}
	l.Overlay.StreamsOnly = l.Overlay.StreamsOnly || own.Sidecar.Remote == "off"
	c, err := l.parse(file, l.Overlay)
	problems, _ := errors.AsType[Problems](err)
	for i := range problems {
		if p := &problems[i]; p.Origin.Name != l.Overlay.Name {
			p.Text += " (the conflict is with " + l.Overlay.Name + " from the core)"
		}
	}
	if c == nil {
		return nil, err
	}
	for _, name := range sortedKeys(c.Sidecar.Upstreams) {
		if _, known := own.Sidecar.Upstreams[name]; !known {
			return nil, Problems{c.ProblemAt("sidecar.upstreams."+name, unknownUpstream(name, sortedKeys(own.Sidecar.Upstreams)))}
		}
	}
	if !l.Overlay.Fresh && c.Origin("sidecar.removed_streams.discard").Name == l.Overlay.Name {
		c.Sidecar.RemovedStreams.Discard = nil
	}
	c.own = own
	c.findHiddenEdits(l.Overlay, l.File)
	return c, err
}

// cancelRemovals takes the streams that exist out of removed_streams. The edge's own file may have removed one
// that its overlay still has.
func (s *Sidecar) cancelRemovals() {
	exists := func(name string) bool {
		return slices.ContainsFunc(s.Streams, func(stream Stream) bool { return stream.Name == name })
	}
	r := &s.RemovedStreams
	for _, names := range []*[]string{&r.Drain, &r.Transfer, &r.Discard} {
		*names = slices.DeleteFunc(*names, exists)
	}
}

// forbidOverlay takes the tag overlay from all keys below n, whose types a sidecar has too.
func (n *node) forbidOverlay() {
	n.overlay = false
	for _, k := range n.keys {
		k.forbidOverlay()
	}
	if n.element != nil {
		n.element.forbidOverlay()
	}
}

// mayOverlay reports whether an overlay may set a key, or one below it.
func (n *node) mayOverlay() bool {
	return n.overlay || n.kind == table && n.element.mayOverlay() || slices.ContainsFunc(n.keys, (*node).mayOverlay)
}
