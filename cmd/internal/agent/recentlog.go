package agent

import (
	"bytes"
	"slices"
	"sync"
)

// The size limits of a recentLog and of each of its lines.
const maxRecentBytes, maxRecentLineBytes = 128 << 10, 4 << 10

// A recentLog keeps the last lines of a log for 'sluice edge logs'. Each Write is one line. It is safe for concurrent use.
type recentLog struct {
	mu    sync.Mutex
	lines []string
	bytes int
}

func (l *recentLog) Write(p []byte) (int, error) {
	line := string(bytes.TrimSpace(p[:min(len(p), maxRecentLineBytes)]))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines, l.bytes = append(l.lines, line), l.bytes+len(line)
	for l.bytes > maxRecentBytes {
		l.bytes -= len(l.lines[0])
		l.lines[0] = ""
		l.lines = l.lines[1:]
	}
	return len(p), nil
}

// last returns the newest n lines, oldest first, or all lines if n is not positive.
func (l *recentLog) last(n int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n <= 0 || n > len(l.lines) {
		n = len(l.lines)
	}
	return slices.Clone(l.lines[len(l.lines)-n:])
}
