// Package timeshift describes how far a broker's clock has been set since it gave store times.
package timeshift

import (
	"fmt"
	"strings"
)

// Shifts move the store times of a log to the present setting of its host's wall clock. They are in the order of the log.
type Shifts []Shift

// A Shift applies to the records from a log offset up to that of the next Shift.
type Shift struct{ From, Millis int64 }

// At returns the ms to add to the store time of a record.
func (s Shifts) At(offset int64) (millis int64) {
	for _, shift := range s {
		if shift.From <= offset {
			millis = shift.Millis
		}
	}
	return millis
}

// String returns "FROM:MILLIS" for each shift, with commas between.
func (s Shifts) String() string {
	parts := make([]string, len(s))
	for i, shift := range s {
		parts[i] = fmt.Sprintf("%d:%d", shift.From, shift.Millis)
	}
	return strings.Join(parts, ",")
}

// Parse reads a result of String. It returns none for any other text.
func Parse(text string) (s Shifts) {
	for part := range strings.SplitSeq(text, ",") {
		var shift Shift
		if _, err := fmt.Sscanf(part, "%d:%d", &shift.From, &shift.Millis); err != nil {
			return nil
		}
		s = append(s, shift)
	}
	return s
}
