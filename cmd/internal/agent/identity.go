package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/overlay"
)

// An Identity holds the enroll.Member of an edge. It is safe for concurrent use.
//
// Only the master of a pair contacts the core. It has a new member in each epoch, whose saves wait for the in-sync
// slaves. At other times, a host has a copy in memory, for its status and for elections.
type Identity struct {
	storeDir string
	log      *slog.Logger
	member   atomic.Pointer[enroll.Member]
	replaced wake.Signal // notified by the member or by Restart; it ends Run
}

// NewIdentity returns the identity of the sidecar whose store is in storeDir. It has no member before Open.
func NewIdentity(storeDir string, log *slog.Logger) *Identity {
	return &Identity{storeDir: storeDir, log: log, replaced: wake.NewSignal()}
}

// Open loads the member of an enrolled edge. Unless the edge is a pair, the member passes its losses to reportLosses,
// which reports whether they are durable.
func (id *Identity) Open(c *configs.Config, reportLosses func([]health.Problem) bool) error {
	o := memberOptions(c, id.storeDir, ConfiguredToken(c), id.log)
	if inPair(c) {
		o.FS = overlay.New() // until OpenAsMaster
	} else {
		o.Mark, o.Report = enroll.HostMark(c.Data), reportLosses
	}
	return id.useMember(o)
}

// OpenAsMaster opens the identity on a master's store. It does nothing unless Open has loaded a member.
func (id *Identity) OpenAsMaster(c *configs.Config, store segment.FS) error {
	if id.Member() == nil {
		return nil
	}
	o := memberOptions(c, id.storeDir, ConfiguredToken(c), id.log)
	o.FS, o.Master = store, true
	return id.useMember(o)
}

// Refresh reads the identity of a host that is not serving, and returns why the host must not serve with it, or nil.
func (id *Identity) Refresh(c *configs.Config) error {
	o := memberOptions(c, id.storeDir, ConfiguredToken(c), nil)
	o.FS = overlay.New()
	if err := id.useMember(o); err != nil {
		return err
	}
	if id.Member().Missing() {
		return errors.New("the upstream has no token, and no peer has supplied the identity; " + enroll.MountAdvice(c.Data))
	}
	return nil
}

func (id *Identity) useMember(o enroll.MemberOptions) error {
	o.Restart = id.replaced
	member, err := enroll.OpenMember(o)
	if err != nil {
		return err
	}
	member.TakeOver()
	id.member.Store(member)
	return nil
}

// Member returns the current member, or nil if the edge is not enrolled.
func (id *Identity) Member() *enroll.Member { return id.member.Load() }

// Run returns enroll.ErrNewIdentity when the node must restart with another identity, or nil when ctx ends.
func (id *Identity) Run(ctx context.Context) error {
	if id.replaced.Wait(ctx) {
		return enroll.ErrNewIdentity
	}
	return nil
}

// Restart makes Run return enroll.ErrNewIdentity.
func (id *Identity) Restart() { id.replaced.Notify() }

// Check returns why an enrolled edge could not start with its identity. It opens only a copy in memory.
func (id *Identity) Check(c *configs.Config) error {
	if err := id.CheckDiskPresent(c); err != nil {
		return err
	}
	o := memberOptions(c, id.storeDir, ConfiguredToken(c), id.log)
	o.FS = overlay.New()
	member, err := enroll.OpenMember(o)
	if err != nil {
		return err
	}
	if member.Missing() && inPair(c) { // the host starts, and copies its peer's identity
		return nil
	}
	return member.Refusal()
}

// inPair reports whether the sidecar's store is replicated.
func inPair(c *configs.Config) bool {
	role, _, ok := c.Replicated()
	return ok && role == configs.RoleSidecar
}
