package commitlog

// A Reserve is space beyond the log's limit that a batch may use.
type Reserve int

// The reserves.
const (
	NoReserve Reserve = iota
	// OneSegment is for messages that must be stored before a full log can shrink.
	OneSegment
	// HalfLimit is for copies of older records whose segment is about to be deleted.
	HalfLimit
)

// Space decides whether the log may grow. Retention implements it.
type Space interface {
	// Admit returns why a batch may not be appended, or nil. It is called under the append lock.
	Admit(Reserve) error
	// NextSegment makes the next segment ready for a batch that needs it, and will first write groupBytes there.
	// It is called under the append lock.
	NextSegment(r Reserve, groupBytes int64) error
	// EnsureNext is NextSegment for a segment that no batch needs, so a lack of space rejects no append.
	EnsureNext(Reserve) error
	// PrepareSegment makes the next segment ready ahead of time, if that is due and allowed.
	PrepareSegment() error
	// MayFill reports whether the disk has space for a step of filling the active or the next segment with zeros.
	MayFill(next bool) bool
	// Usage describes the used and free space, for error messages.
	Usage() string
}

// SetSpace sets the log's Space. It must be called before the first append.
func (l *Log) SetSpace(s Space) { l.space = s }
