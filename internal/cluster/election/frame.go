package election

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/version"
)

// ServiceByte is the first byte that a replica sends on a controller's peer port, after the handshake.
//
// Frames follow: a 4-byte length and that much JSON. The replica sends Reports, and the controller responds
// to each with a View. It also sends a View when that changes. An empty frame repeats the previous one.
const ServiceByte = 'E'

// HeartbeatInterval is the longest pause between two reports.
const HeartbeatInterval = 500 * time.Millisecond

// Limits of the protocol.
const (
	maxFrame    = 64 << 10
	maxText     = 512
	maxReplicas = 33 // of one group
	maxCounter  = 1 << 53
)

type message interface{ Report | View }

// emptyFrame repeats the previous frame.
var emptyFrame = make([]byte, 4)

func encode[T message](v T) []byte {
	text, _ := json.Marshal(v) // these types cannot fail
	return append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(text)), uint32(len(text))), text...)
}

// receive reads a frame. It returns nil for an empty one.
func receive[T message](r io.Reader) (*T, error) {
	text, err := readFrame(r)
	if err != nil {
		return nil, err
	}
	return decode[T](text)
}

// readFrame returns the JSON of a frame.
func readFrame(r io.Reader) ([]byte, error) {
	var header [4]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(header[:])
	if length > maxFrame {
		return nil, fmt.Errorf("this is not a controller's peer port: a frame has %d bytes, and the limit is %d", length, maxFrame)
	}
	text := make([]byte, length)
	_, err := io.ReadFull(r, text)
	return text, err
}

func decode[T message](text []byte) (*T, error) {
	if len(text) == 0 {
		return nil, nil
	}
	v := new(T)
	if err := json.Unmarshal(text, v); err != nil {
		return nil, fmt.Errorf("invalid frame: %w", err)
	}
	return v, nil
}

// check returns an error if the report could not be stored or compared.
func (r *Report) check() error {
	texts := []string{r.Group, r.Cluster, r.Store, r.Address, r.Client, r.Unfit, r.Incarnation}
	switch {
	case r.Group == "" || r.Store == "" || r.ID < 0:
		return errors.New("the report lacks the group, the id or the store")
	case r.Incarnation == "":
		return fmt.Errorf("this replica runs a release before %s; upgrade it", version.OldestPeer)
	case slices.ContainsFunc(texts, tooLong):
		return fmt.Errorf("a name or address has more than %d bytes", maxText)
	case r.Term < 0 || r.LatestTerm < r.Term || r.LatestTerm > maxCounter || len(r.Peers) > maxReplicas:
		return errors.New("the report's terms or peers are impossible")
	case r.Proposal == nil:
		return nil
	case !r.Proposal.Has(r.Copy) || len(r.Proposal.Copies) > 2*maxReplicas || r.Proposal.Version > maxCounter,
		r.Proposal.Quorum < 0 || r.Proposal.Quorum > len(r.Proposal.Copies),
		slices.ContainsFunc(r.Proposal.Copies, func(c Copy) bool { return tooLong(c.Store) }):
		return errors.New("the proposed in-sync set is impossible")
	}
	return nil
}

func tooLong(text string) bool { return len(text) > maxText }
