// Package units formats quantities for people.
package units

import (
	"fmt"
	"strings"
)

// Size shows bytes in the largest unit that fits, and less than 0 as unknown.
func Size(bytes int64) string {
	if bytes < 0 {
		return "? B"
	}
	value, units := float64(bytes), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for value >= 1024 && len(units) > 1 {
		value, units = value/1024, units[1:]
	}
	return Number(value) + " " + units[0]
}

// Number shows a decimal only where it matters.
func Number(value float64) string {
	if value >= 100 {
		return fmt.Sprintf("%.0f", value)
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0")
}

// Names lists the first five names, and counts the others.
func Names(names []string) string {
	const shown = 5
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
