package deletion

const (
	// DerivedBytes is the space of a message in its queue. A compressed record can be smaller
	// than that, so it counts too. Otherwise a store would take twice its limit.
	DerivedBytes = 20
	// maxRatio bounds a backlog in multiples of the limit, and with it the number of files and the length of a seed.
	maxRatio = 16
	// Records that would keep more than maxShare of their space stay as they are.
	maxShare = 0.8
)

// Compressed describes some records by their number and their bytes before and after compression.
type Compressed struct{ Records, Before, After int64 }

// Counted returns the bytes that they count towards a store's size limit.
func (c Compressed) Counted() int64 {
	return max(min(c.After+c.Records*DerivedBytes, c.Before), c.After, c.Before/maxRatio)
}

// Share returns the part of their space that they keep, or 1 if compression is not worth it.
func (c Compressed) Share() float64 {
	if float64(c.Counted()) >= maxShare*float64(c.Before) {
		return 1
	}
	return float64(c.Counted()) / float64(c.Before)
}
