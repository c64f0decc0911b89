package routestatus

import (
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/text/units"
)

// Share shows bytes as a part of a limit, unless that is 0.
func Share(bytes, limit int64) string {
	if limit <= 0 {
		return units.Size(bytes)
	}
	return units.Size(bytes) + " of " + units.Size(limit)
}

// Span shows the two largest units of a duration.
func Span(d time.Duration) string {
	switch s := int64(max(d, 0) / time.Second); {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm%02ds", s/60, s%60)
	case s < 86400:
		return fmt.Sprintf("%dh%02dm", s/3600, s/60%60)
	default:
		return fmt.Sprintf("%dd%02dh", s/86400, s/3600%24)
	}
}

func estimate(drain *time.Duration) string {
	switch {
	case drain == nil:
		return "unknown"
	case *drain == 0:
		return "-"
	}
	return Span(max(*drain, time.Second))
}
