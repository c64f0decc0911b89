package mqtt

import (
	"time"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// staleAfter is the absence after which a session is stale: it ends when another lacks space in one of the limits
// that all sessions share. Like an expiry, it counts only the time for which the door has run.
const staleAfter = 72 * time.Hour

// displace ends a session that the caller has acquired for another's sake, and reports that. It frees the session's
// part of the shared limits at once, and does not wait for the disk.
func (d *Door) displace(s *session, why string) {
	d.warnOf("ending the MQTT session of an absent client", why, "client", s.id)
	d.drops.report(sessionsLost, ingest.Skip{Source: s.id})
	d.o.Ingest.Exceeded("sessions", s.id, "the session of an absent client has ended, because "+why)
	d.dropQueue(s, why)
	d.empty(s)
	d.free(s)
	finish := func() {
		d.end(s)
		d.sessions.remove(s)
	}
	if s.will == nil {
		finish()
	} else {
		d.sessions.reviews.Go(finish) // the will needs locks that the caller may hold
	}
}

// displaceWhile ends those of some sessions that are still stale, in order, for as long as space lacks. It reports
// whether there is space. The caller holds d.displacing.
func (d *Door) displaceWhile(lacks func() bool, sessions []*session, why string) bool {
	for i := 0; i < len(sessions) && lacks(); i++ {
		if d.sessions.acquireStale(sessions[i]) {
			d.displace(sessions[i], why)
		}
	}
	return !lacks()
}

// makeSpace reports whether a shared limit has space. If it is full, it first ends stale sessions that use a part of it.
func (d *Door) makeSpace(full func() bool, uses func(*session) bool, why string) bool {
	if !full() {
		return true
	}
	d.displacing.Lock()
	defer d.displacing.Unlock()
	return d.displaceWhile(full, d.sessions.stale(uses), why)
}

// A shortage describes a message that does not fit the queue of a session or a group.
type shortage struct {
	session *session // nil for a group
	group   *group   // nil for a session
	missing func() int64
	last    *failedSearch
}

// A failedSearch keeps a full queue from searching the stale sessions for each message. Door.displacing guards it.
type failedSearch struct {
	at    time.Time
	found int64 // bytes
}

// makeQueueSpace ends stale sessions if that makes the message fit, and reports whether it fits.
func (d *Door) makeQueueSpace(short shortage) bool {
	d.displacing.Lock()
	defer d.displacing.Unlock()
	if time.Since(short.last.at) < time.Second && short.missing() > short.last.found {
		return false
	}
	holders, found := d.groups.holders(d.sessions.stale(func(*session) bool { return true }), short)
	if found < short.missing() {
		*short.last = failedSearch{time.Now(), found}
		return false
	}
	return d.displaceWhile(func() bool { return short.missing() > 0 }, holders, "max_queued is used up")
}

// holders returns the first stale sessions whose end frees the missing bytes, and the bytes that it frees. The bytes of a
// group need the end of all its members. No session is ended for a queue whose clients have been absent for longer.
func (t *groups) holders(stale []*session, short shortage) (holders []*session, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	passed := map[*group][]*session{}
	for _, s := range stale {
		if s == short.session || bytes >= short.missing() {
			break
		}
		for _, g := range s.groups {
			passed[g] = append(passed[g], s)
			if len(passed[g]) < len(g.members) {
				continue
			}
			if g == short.group {
				return holders, bytes
			}
			g.sweepLocked()
			if g.bytes.Load() > 0 {
				holders = append(holders, passed[g]...)
				bytes += g.bytes.Load()
			}
		}
		if held := s.outbox.unexpiredBytes(); held > 0 {
			holders = append(holders, s)
			bytes += held
		}
	}
	return holders, bytes
}
