package console

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"net/http"
	"slices"
	"strings"
)

// encodeCursor encodes an offset for each queue as varints in base64.
func encodeCursor(ends []int64) string {
	var raw []byte
	for _, end := range ends {
		raw = binary.AppendUvarint(raw, uint64(end))
	}
	return base64.RawURLEncoding.EncodeToString(raw)
}

// cursorIn returns the cursor of a page that begins below some offsets of a topic.
func cursorIn(topic string, ends []int64) string { return encodeCursor(ends) + "." + topic }

// startIn returns, for each queue of a topic, the offset below which the requested page lies. It returns nil if the
// request's cursor has passed the topic.
func startIn(r *request, topic string, queues int) ([]int64, error) {
	only, err := r.number("queue", -1, 0, queues-1)
	offsets, from, _ := strings.Cut(r.params.Get("cursor"), ".")
	if err != nil || topic < from {
		return nil, err
	}
	ends := slices.Repeat([]int64{math.MaxInt64}, queues)
	if offsets != "" && cmp.Or(from, topic) == topic {
		if ends, err = decodeCursor(offsets, queues); err != nil {
			return nil, err
		}
	}
	if only >= 0 {
		clear(ends[:only])
		clear(ends[only+1:])
	}
	return ends, nil
}

// decodeCursor returns an offset for each of the queues. Those that were added after the cursor was made get 0.
func decodeCursor(cursor string, queues int) ([]int64, error) {
	malformed := errorf(http.StatusBadRequest, "the cursor is not one that this console has returned")
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return nil, malformed
	}
	ends := make([]int64, queues)
	for id := 0; len(raw) > 0 && id < queues; id++ {
		end, size := binary.Uvarint(raw)
		if size <= 0 || end > math.MaxInt64 {
			return nil, malformed
		}
		ends[id], raw = int64(end), raw[size:]
	}
	return ends, nil
}
