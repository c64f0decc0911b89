package kafka

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/forward"
)

// This file keeps a source's positions in Note.Offsets, so that the next driver finds the loss of this one's records.
// The text is "URL-ID TOPIC:INDEX:POSITION...", with the clusterHashes in hexadecimal. An empty topic repeats the last.
//
// The core saves it before a forwarder's cursor passes the messages, and together with a loss that has shortened it.
// A power cut before that leaves the older positions: they lack the last batches, or show the same loss again.

// A note is saved every second while its source sends, so its size is bounded. Fewer marks make a resend begin earlier.
const (
	savedPartitions = 64  // those written last
	savedMarks      = 256 // of all partitions
)

// clusterHashes name a cluster. It is the same one if either is equal: it has other addresses, or has been wiped.
type clusterHashes struct{ url, id uint32 }

const hashesFormat = "%x-%x"

func (d *Driver) hashes() clusterHashes {
	return clusterHashes{uint32(d.site.Cluster), crc32.ChecksumIEEE([]byte(d.cluster.clusterID()))}
}

func (h clusterHashes) matches(other clusterHashes) bool {
	return h.url == other.url || h.id != 0 && h.id == other.id
}

// encodeLocked returns the text of a source's positions.
func (t *tails) encodeLocked(source forward.Source, h clusterHashes) string {
	positions := t.positions[source]
	saved := slices.Collect(maps.Keys(positions))
	if len(saved) > savedPartitions {
		slices.SortFunc(saved, func(a, b partition) int { return t.partitions[b].ackedAt.Compare(t.partitions[a].ackedAt) })
		saved = saved[:savedPartitions]
	}
	slices.SortFunc(saved, func(a, b partition) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.index, b.index)) })
	text := fmt.Appendf(nil, hashesFormat, h.url, h.id)
	for i, p := range saved {
		topic := p.topic
		if i > 0 && topic == saved[i-1].topic {
			topic = ""
		}
		text = fmt.Appendf(text, " %s:%d:%s", topic, p.index, positions[p].Thinned(savedMarks/len(saved)).Encode())
	}
	return string(text)
}

// decodePositions returns no positions for a malformed text, such as another driver's.
func decodePositions(text string) (h clusterHashes, positions map[partition]*forward.Position) {
	header, list, _ := strings.Cut(text, " ")
	if _, err := fmt.Sscanf(header, hashesFormat, &h.url, &h.id); err != nil {
		return h, nil
	}
	positions = map[partition]*forward.Position{}
	var topic string
	for entry := range strings.FieldsSeq(list) {
		fields := strings.Split(entry, ":")
		if len(fields) != 3 {
			return h, nil
		}
		topic = cmp.Or(fields[0], topic)
		index, err := strconv.ParseUint(fields[1], 10, 31)
		position := forward.DecodePosition(fields[2])
		if err != nil || topic == "" || position.Top() > math.MaxInt64 {
			return h, nil
		}
		positions[partition{topic, int32(index)}] = &position
	}
	return h, positions
}

// loadPositions watches the positions in the ledger's notes. It must precede the first record of any source, which
// could fill the place of another's lost ones. The caller has locked no State.
func (d *Driver) loadPositions(ctx context.Context) error {
	return d.loading.Do(ctx, func() error {
		version := d.Ledger().Handovers() + 1
		if d.loaded == version {
			return nil
		}
		identified := false
		for st := range d.Ledger().AllStates() {
			n := st.Snapshot()
			h, positions := decodePositions(n.Offsets)
			if len(positions) == 0 {
				continue
			}
			if !identified {
				if _, err := d.cluster.refresh(ctx, "", false); err != nil {
					return err
				}
				identified = true
			}
			if h.matches(d.hashes()) {
				d.tails.adopt(n.Source, positions)
			}
		}
		d.loaded = version
		return nil
	})
}

// adopt watches saved positions, unless the source has newer ones.
func (t *tails) adopt(source forward.Source, positions map[partition]*forward.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.positions[source] != nil {
		return
	}
	t.positions[source] = positions
	for p, position := range positions {
		if !t.watchLocked(p, int64(position.Top())) {
			delete(positions, p)
		}
	}
}
