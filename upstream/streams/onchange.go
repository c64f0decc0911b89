package streams

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol"
)

const (
	defaultHeartbeat = 15 * time.Minute
	// maxFields bounds the memory of a reference.
	maxFields = 32
)

// OnChange keeps the messages local in which no listed field has changed. The zero value keeps none.
type OnChange struct {
	Fields    []string      `json:"fields,omitempty"`    // each PATH or PATH=THRESHOLD
	Heartbeat time.Duration `json:"heartbeat,omitempty"` // after which a key's next message is forwarded anyway
}

// parse returns the fields, and the threshold of each. That is 0 if any change counts.
func (c *OnChange) parse() (paths []bodyfield.Path, thresholds []float64, _ error) {
	for _, field := range c.Fields {
		name, number, hasThreshold := strings.Cut(field, "=")
		path, err := bodyfield.ParsePath(strings.TrimPrefix(strings.TrimSpace(name), bodyfield.Prefix))
		if err != nil {
			return nil, nil, fmt.Errorf("%w, and then =THRESHOLD if small changes do not count", err)
		}
		if slices.Contains(paths, path) {
			return nil, nil, fmt.Errorf("%s is named twice", path)
		}
		// YAML reads [celsius=0,5] as two entries.
		if len(paths) > 0 && strings.Contains(c.Fields[len(paths)-1], "=") && strings.Trim(field, "0123456789") == "" {
			return nil, nil, fmt.Errorf("%s follows a threshold: write a decimal point, as in 0.5, or body.%[1]s for an array's element", field)
		}
		threshold, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		if hasThreshold && (err != nil || threshold < 0 || math.IsNaN(threshold) || math.IsInf(threshold, 0)) {
			return nil, nil, fmt.Errorf("%.64q: want a threshold of 0 or more, as in celsius=0.5", field)
		}
		paths = append(paths, path)
		thresholds = append(thresholds, threshold)
	}
	return paths, thresholds, nil
}

func (p *Policy) checkOnChange() error {
	c := &p.OnChange
	switch {
	case len(c.Fields) == 0 && c.Heartbeat != 0:
		return errors.New("on_change.heartbeat has no effect without on_change.fields")
	case c.Heartbeat < 0:
		return errors.New("on_change.heartbeat must not be negative")
	case len(c.Fields) > maxFields:
		return fmt.Errorf("on_change.fields: want at most %d, have %d", maxFields, len(c.Fields))
	case len(c.Fields) > 0 && p.Ack == protocol.LevelUpstream:
		return errors.New("on_change cannot be used with ack: upstream, because no upstream acknowledges an unchanged message")
	}
	if _, _, err := c.parse(); err != nil {
		return fmt.Errorf("on_change.fields: %w", err)
	}
	return nil
}
