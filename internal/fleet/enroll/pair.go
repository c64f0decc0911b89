package enroll

import (
	"encoding/json"
	"errors"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A host can have two records. The master of a pair writes PairFile, and a lone sidecar and 'sluice join' write
// hostFile. All of them read both, and continue from the newer one.
const (
	hostFile = "identity.json" // in MemberOptions.Dir
	// PairFile is in the sidecar's store. Its name extends one that slaves of f62e4ff copy and keep private.
	PairFile = "config/enrollments.json.identity.json"
)

// load opens the file that the member writes, and takes the newer record.
func (m *Member) load() error {
	own, other := filepath.Join(m.o.Dir, hostFile), filepath.Join(m.o.Store, PairFile)
	if m.o.Master {
		own, other = other, own
	}
	m.file = state.NewFile(m.o.FS, own, m.o.Logger)
	saved, err := state.LoadJSON(m.file, (*record).check)
	if saved != nil {
		m.record, m.stored = *saved, saved.Token
	}
	if err != nil || m.o.Store == "" {
		return err
	}
	second, err := readRecord(other)
	if m.o.Master {
		m.borrowed = second.supersedes(&m.record)
	} else {
		m.borrowed = !m.record.supersedes(&second)
	}
	if m.borrowed {
		if second.JoinKey == nil && m.o.Master && m.record.joined() { // to end the entry of its appeals
			second.JoinKey = m.record.JoinKey
		}
		m.record = second
	}
	m.revision = m.record.Revision
	return err
}

// readRecord changes nothing. It returns the zero value for a file that is missing or damaged.
func readRecord(path string) (r record, err error) {
	found, err := state.NewFile(segment.OS(), path, nil).Read(func(data []byte) error {
		r = record{}
		return errors.Join(json.Unmarshal(data, &r), r.check())
	})
	switch {
	case found:
		return r, nil
	case errors.Is(err, segment.ErrStateLost):
		return record{}, nil
	}
	return record{}, err
}

// supersedes reports whether a host's record is newer than its pair's. That is not so for a second enrollment with the
// same token, as each host of f62e4ff has, nor for what is left of the host's time as another edge.
func (r *record) supersedes(pair *record) bool {
	switch {
	case pair.Edge == "":
		return true
	case r.joined() != pair.joined():
		return r.joined()
	case r.Edge == pair.Edge && r.Token != pair.Token: // the later join has revoked the earlier one
		return r.joinedAt() > pair.joinedAt()
	}
	return r.Revision > pair.Revision
}

func (r *record) joinedAt() int64 {
	id, err := identityIn(r.Chain)
	if err != nil {
		return 0
	}
	return id.Joined
}

// TakeOver saves an identity that was found in the other file: for the slaves, or for a host that has left its pair.
// Call it before the member is shared.
func (m *Member) TakeOver() {
	if m.borrowed && m.record.joined() {
		m.keep(m.record)
		m.keep(m.record) // for the file's backup
	}
}

// Missing reports whether the member has neither a certificate nor a token.
func (m *Member) Missing() bool { return m.o.Token == nil && len(m.saved().Chain) == 0 }

// Files names what an operator removes to make the host forget its identity.
func (m *Member) Files() string {
	if m.saved().Revision == 0 {
		return m.o.Dir
	}
	return m.o.Dir + " and " + filepath.Join(m.o.Store, PairFile) + "*"
}
