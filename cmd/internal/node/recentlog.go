package node

import (
	"bytes"
	"io"
	"slices"
	"sync"
)

// The bounds of a recentLog.
const recentBytes, recentLineBytes = 128 << 10, 4 << 10

// A recentLog keeps the last lines of a log for 'sluice edge logs'. Each Write is one line. It is safe for concurrent use.
type recentLog struct {
	next io.Writer // gets every line; may be nil

	writing sync.Mutex // orders the loggers that share next
	mu      sync.Mutex
	lines   []string
	bytes   int
}

func (l *recentLog) Write(p []byte) (int, error) {
	l.add(string(bytes.TrimSpace(p[:min(len(p), recentLineBytes)])))
	if l.next == nil {
		return len(p), nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.next.Write(p)
}

func (l *recentLog) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines, l.bytes = append(l.lines, line), l.bytes+len(line)
	for l.bytes > recentBytes {
		l.bytes -= len(l.lines[0])
		l.lines[0] = ""
		l.lines = l.lines[1:]
	}
}

// last returns the newest n lines, oldest first, or all unless n is positive.
func (l *recentLog) last(n int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n <= 0 || n > len(l.lines) {
		n = len(l.lines)
	}
	return slices.Clone(l.lines[len(l.lines)-n:])
}
