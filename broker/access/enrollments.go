package access

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// EnrollmentsFile is the name of the table of enrolled edges, beside FileName. The first join creates it.
const EnrollmentsFile = "enrollments.json"

// An enrollment is one host that has joined. It stays after its revocation, because a certificate that the table
// does not know is accepted: that lets a core keep its edges when all copies of the table are lost or old.
type enrollment struct {
	ID         string             `json:"id"`
	Token      string             `json:"token"`
	Stamp      int64              `json:"stamp,omitempty"` // set by changeEdge
	Joined     int64              `json:"joined"`
	Generation int64              `json:"generation"`
	Key        enroll.Fingerprint `json:"key"`
	Authority  enroll.Fingerprint `json:"authority"`
	Receive    string             `json:"receive,omitempty"` // Identity.Receive, with spaces between
	Send       string             `json:"send,omitempty"`    // likewise; see reserves
	Keeps      enroll.Keeps       `json:"keeps,omitzero"`
	Revoked    bool               `json:"revoked,omitempty"`
	// Shared marks one that a release after f62e4ff has renewed. Both hosts of such a pair use it, and no other.
	Shared bool      `json:"shared,omitempty"`
	Place  placement `json:"place,omitzero"`
}

// An edgeRow has the enrollments of an edge id. It never changes.
type edgeRow struct {
	// Stamp orders the versions of all fields but Hosts. changeEdge sets it.
	Stamp int64 `json:"stamp,omitempty"`
	// Gone is set in the row of a broker group for which a gateway has waited in vain.
	Gone bool `json:"gone,omitempty"`

	Hosts []enrollment `json:"hosts"`

	// Send and Receive, unless they are nil, replace the topics in the edge's certificate.
	Send     *topicList `json:"send,omitempty"`
	Receive  *topicList `json:"receive,omitempty"`
	Received []string   `json:"received,omitempty"` // all that Receive has ever had
	Rate     int64      `json:"rate,omitempty"`     // bytes per second
	User     string     `json:"user,omitempty"`     // who owns an id that has not enrolled
	Groups   []string   `json:"groups,omitempty"`   // see groupsRow

	Admitted *enroll.Identity `json:"admitted,omitempty"` // only in the row of an admittedKey
}

// revokedToken returns the name of the empty row that stands for a revoked token. No edge id has a colon.
func revokedToken(id string) string { return "token:" + id }

type (
	edgeView    = statefile.View[edgeRow]
	edgeChanges = map[string]*edgeRow
)

// An edgeTable holds the enrollments. On a standby it has no file and must not be changed.
type edgeTable struct {
	*statefile.Table[edgeRow, edgeFile]
	readOnly bool
}

// edgeFile is the text of EnrollmentsFile.
type edgeFile struct {
	Edges edgeChanges `json:"edges"`
}

func (f *edgeFile) check() error {
	if f.Edges == nil {
		return errors.New("has no edges")
	}
	return nil
}

func (f *edgeFile) rows() edgeChanges {
	if f == nil {
		return nil
	}
	return f.Edges
}

func (c *Control) openEdges(fsys segment.FS, dir string) (*edgeTable, error) {
	file := statefile.New(segment.Private(fsys), filepath.Join(dir, EnrollmentsFile), c.o.Logger, (*edgeFile).check)
	loaded, _, err := file.LoadOrSetAside(c.o.Now()) // the store reports a loss
	if err != nil {
		return nil, fmt.Errorf("enrollments: %w", err)
	}
	return &edgeTable{Table: statefile.NewTable(protocol.DataVersion{}, loaded.rows(), statefile.TableOptions[edgeRow, edgeFile]{
		File: file, Now: c.o.Now, Saved: c.digest.notify,
		Form: func(_ protocol.DataVersion, rows iter.Seq2[string, *edgeRow]) *edgeFile {
			return &edgeFile{maps.Collect(rows)}
		},
	})}, nil
}

func readOnlyEdges(rows edgeChanges) *edgeTable {
	return &edgeTable{statefile.NewTable(protocol.DataVersion{}, rows, statefile.TableOptions[edgeRow, edgeFile]{}), true}
}

// FollowEnrollments is Follow for the table of enrollments alone.
func (c *Control) FollowEnrollments() error {
	c.configuring.Lock()
	defer c.configuring.Unlock()
	loaded, err := statefile.ReadCopy(c.o.FS, filepath.Join(c.replica.dir, EnrollmentsFile), (*edgeFile).check)
	sharedTable{c}.mergeInMemory(loaded.rows()) // gateways may have brought what the master lacks
	return err
}

// Enrolled reports whether an edge has joined, even if it has been revoked since.
func (c *Control) Enrolled(edge string) bool { return len(c.edges.Load().View().Get(edge).hosts()) > 0 }

// Revoked reports whether an edge has joined and none of its hosts may connect any more.
func (c *Control) Revoked(edge string) bool {
	hosts := c.edges.Load().View().Get(edge).hosts()
	return len(hosts) > 0 && !slices.ContainsFunc(hosts, func(e enrollment) bool { return !e.Revoked })
}

// hosts accepts a nil row.
func (r *edgeRow) hosts() []enrollment {
	if r == nil {
		return nil
	}
	return r.Hosts
}

// currentHost returns the first host that is not revoked, or else the first of all. The row must have one.
func (r *edgeRow) currentHost() enrollment {
	return r.Hosts[max(slices.IndexFunc(r.Hosts, func(e enrollment) bool { return !e.Revoked }), 0)]
}

func (r *edgeRow) find(id *enroll.Identity) *enrollment {
	for i, e := range r.hosts() {
		if e.ID == id.Enrollment && e.Token == id.Token {
			return &r.Hosts[i]
		}
	}
	return nil
}

// verify returns why a certificate does not count. The reason is enroll.RenewalDue if it is newer than the row.
//
// The generation before the newest counts too, for a recent backup or a frozen root. So do all keys of these two
// generations, because each copy that renews gets its own.
func (r *edgeRow) verify(id *enroll.Identity) error {
	known := r.find(id)
	ends := func(e enrollment) bool { // an unknown enrollment
		return e.Token == id.Token && e.Revoked || e.Token != id.Token && e.Joined > id.Joined
	}
	switch {
	case known == nil && slices.ContainsFunc(r.hosts(), ends), known != nil && known.Revoked:
		return revokedError(id.Edge)
	case known == nil || known.Generation < id.Generation:
		return enroll.RenewalDue.Refusef("this broker has no record of the certificate")
	case known.Generation > id.Generation+1:
		return enroll.Cloned.Refusef("the key of edge %s has been replaced twice since this copy of its data directory was made", id.Edge)
	}
	return nil
}

func revokedError(edge string) error {
	return enroll.EdgeRevoked.Refusef("edge %s has been revoked, or another host has joined in its place", edge)
}

// counts reports whether a result of verify allows the certificate.
func counts(verdict error) bool {
	return verdict == nil || enroll.ReasonOf(verdict) == enroll.RenewalDue
}
