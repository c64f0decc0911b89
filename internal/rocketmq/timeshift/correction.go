package timeshift

import "fmt"

// A Correction dates the records of one queue by the present setting of their host's wall clock.
type Correction struct {
	Shifts Shifts
	Bound  Bound
}

// StoredAt returns when the record at a log offset was stored. Both times are in ms since 1970.
func (c Correction) StoredAt(offset, storeTime int64) int64 {
	if offset < c.Bound.Before {
		return min(storeTime, c.Bound.Latest)
	}
	return storeTime + c.Shifts.At(offset)
}

// A Bound says that the records before a log offset were stored no later than a time, in ms since 1970. It covers those
// of an earlier run or another master, whose clock may have been ahead. The zero value covers none.
type Bound struct{ Before, Latest int64 }

// String returns "BEFORE:LATEST".
func (b Bound) String() string { return fmt.Sprintf("%d:%d", b.Before, b.Latest) }

// ParseBound reads a result of String. It returns the zero value for any other text.
func ParseBound(text string) (b Bound) {
	if _, err := fmt.Sscanf(text, "%d:%d", &b.Before, &b.Latest); err != nil {
		return Bound{}
	}
	return b
}
